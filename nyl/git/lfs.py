"""Recognize the pointer that Git LFS commits in place of a file."""

_LFS_POINTER_START = b"version https://git-lfs.github.com/spec/"


def is_lfs_pointer(content: bytes) -> bool:
    """Check whether the content starts like a Git LFS pointer."""
    return content.startswith(_LFS_POINTER_START)
