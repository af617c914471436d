// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

// Help is the description of the command.
const Help = `Print the files at and below the paths for which the expression is true, as find(1) does.
The command reads one committed state of the volume from the metadata device, so it needs
root, takes no locks and recalls nothing. The order of the files is not that of find(1).

The paths must be in one mount. With -print0 the command never takes the host's only mount.
The metadata device of a volume, mounted or not, stands for its root directory ".".

These mean the same as in GNU find:

  names      -name -iname -path -ipath -lname -ilname -regex -iregex -regextype
  inodes     -type -size -empty -perm -links -inum -samefile
  owners     -user -group -uid -gid -nouser -nogroup
  times      -atime -ctime -mtime -amin -cmin -mmin -daystart -newer -anewer -cnewer -newerXY
  the tree   -mindepth -maxdepth -prune
  operators  ( ) ! -not -a -and -o -or , -true -false
  actions    -print -print0 -printf

These are for ScoutFS:

  -state STATE,...   nodata, pending, releasable, pinned, released, noarchive, unmatched or
                     damaged, as 'scoutfs archive ls' prints it
  -destination NAME  the file has a good copy of its present data there
  -offline           some of its data is not on the device
  -project N         its project ID; +N is more, and -N is less
  -printf FORMAT     also has %{state}, %{destinations}, %{project}, %{online} and %{offline};
                     the last two are bytes

There is no -exec and no -delete: pipe the output of -print0 into 'xargs -0'. If some files
cannot be read, the command reports them, prints all others, and exits with status 1.`
