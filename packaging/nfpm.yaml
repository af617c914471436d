# packaging/build appends the files that packaging/install installs.
name: scoutfs-go
arch: ${ARCH}
version: ${VERSION}
version_schema: none
release: 1
section: admin
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |-
  clustered archival file system in userspace
  Makes, mounts, checks and archives ScoutFS volumes through FUSE.
disable_globbing: true
depends: [util-linux]
suggests: [fence-agents]
overrides:
  deb:
    depends: [mount]
scripts:
  postinstall: packaging/postinstall
  preremove: packaging/preremove
  postremove: packaging/postremove
