"""Mounts a folder as one NFS client sees it.

    /usr/bin/python3 tests/support/system/fake_nfs_mount.py SOURCE MOUNT SECONDS

Directory lists and missing names are cached for SECONDS, file sizes for three. Changes made through this mount show
at once. Locks hold within this mount only. Needs root and Debian's python3-fusepy.
"""

import os
import sys
import time
from contextlib import suppress

from fusepy import FUSE, Operations

STAT = ("st_mode", "st_ino", "st_nlink", "st_uid", "st_gid", "st_size", "st_blocks")
STATFS = ("f_bavail", "f_bfree", "f_blocks", "f_bsize", "f_favail", "f_ffree", "f_files", "f_frsize", "f_namemax")


class FakeNfsMount(Operations):
    """Passes everything through to the working directory, except for the lists of directories."""

    use_ns = True

    def __init__(self, stale_s):
        self.stale_s = stale_s
        self.lists = {}  # by directory: when it was read, its time of change, its names

    def listed(self, path):
        if path not in self.lists or time.monotonic() - self.lists[path][0] > self.stale_s:
            self.lists[path] = [time.monotonic(), os.stat(f".{path}").st_mtime_ns, set(os.listdir(f".{path}"))]
        return self.lists[path]

    def changed(self, path, how):
        folder, name = os.path.split(path)
        self.lists.pop(path, None)
        with suppress(KeyError):
            self.lists[folder][1] = time.time_ns()
            how(self.lists[folder][2], name)

    def getattr(self, path, fh=None):
        found = os.lstat(f".{path}")
        times = {f"st_{it}time": getattr(found, f"st_{it}time_ns") for it in "amc"}
        if path in self.lists:
            times["st_mtime"] = self.listed(path)[1]
        return {name: getattr(found, name) for name in STAT} | times

    def readdir(self, path, fh):
        return [".", "..", *self.listed(path)[2]]

    def create(self, path, mode, fi=None):
        handle = os.open(f".{path}", os.O_RDWR | os.O_CREAT, mode)
        self.changed(path, set.add)
        return handle

    def mkdir(self, path, mode):
        os.mkdir(f".{path}", mode)
        self.changed(path, set.add)

    def symlink(self, path, target):
        os.symlink(target, f".{path}")
        self.changed(path, set.add)

    def link(self, path, source):
        os.link(f".{source}", f".{path}")
        self.changed(path, set.add)

    def rename(self, old, new):
        os.rename(f".{old}", f".{new}")
        self.changed(old, set.discard)
        self.changed(new, set.add)

    def unlink(self, path):
        os.unlink(f".{path}")
        self.changed(path, set.discard)

    def rmdir(self, path):
        os.rmdir(f".{path}")
        self.changed(path, set.discard)

    def open(self, path, flags):
        return os.open(f".{path}", flags)

    def read(self, path, size, offset, fh):
        return os.pread(fh, size, offset)

    def write(self, path, data, offset, fh):
        return os.pwrite(fh, data, offset)

    def release(self, path, fh):
        os.close(fh)

    def readlink(self, path):
        return os.readlink(f".{path}")

    def truncate(self, path, length, fh=None):
        os.truncate(f".{path}", length)

    def chmod(self, path, mode):
        os.chmod(f".{path}", mode)

    def utimens(self, path, times=None):
        os.utime(f".{path}", **({"ns": times} if times else {}))

    def statfs(self, path):
        return {name: getattr(os.statvfs("."), name) for name in STATFS}


if __name__ == "__main__":
    source, mount, seconds = sys.argv[1:]
    os.chdir(source)
    options = {"negative_timeout": seconds, "attr_timeout": "3", "entry_timeout": "3", "use_ino": True}
    FUSE(FakeNfsMount(float(seconds)), mount, foreground=True, nothreads=True, **options)
