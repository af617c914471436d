# packaging/build appends the files that packaging/install installs.
name: scoutfs-go
arch: ${ARCH}
# Up to release 0.3 the version was 0.DATE.TIME.gHASH, which would sort above 0.4.
epoch: 1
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
