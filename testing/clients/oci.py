"""Unpacks an OCI image archive as a container engine does, and denies io_uring as its default seccomp profile does."""
import ctypes
import errno
import gzip
import hashlib
import json
import pathlib
import struct
import subprocess
import tarfile


class Image:
    """`root` has the image's files, and `config` its runtime configuration. Every digest and size is verified."""

    def __init__(self, archive: pathlib.Path, root: pathlib.Path) -> None:
        root.mkdir()
        with tarfile.open(archive) as layout:
            def blob(descriptor: dict) -> bytes:
                data = layout.extractfile("blobs/" + descriptor["digest"].replace(":", "/")).read()
                assert (_digest(data), len(data)) == (descriptor["digest"], descriptor["size"])
                return data

            [descriptor] = json.load(layout.extractfile("index.json"))["manifests"]
            manifest = json.loads(blob(descriptor))
            config = json.loads(blob(manifest["config"]))
            for layer, diff_id in zip(manifest["layers"], config["rootfs"]["diff_ids"], strict=True):
                files = gzip.decompress(blob(layer))
                assert _digest(files) == diff_id
                subprocess.run(["tar", "--extract", "--same-permissions", "--numeric-owner", "--directory", root], input=files, check=True)

        self.root, self.config = root, config["config"]
        self.name = descriptor["annotations"]["io.containerd.image.name"]
        self.compressed_size = sum(layer["size"] for layer in manifest["layers"])


def _digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


#: io_uring_setup, io_uring_enter and io_uring_register have these numbers on both x86-64 and arm64.
FIRST_IO_URING_CALL, LAST_IO_URING_CALL = 425, 427
BPF_LOAD, BPF_JUMP_GE, BPF_JUMP_GT, BPF_RETURN = 0x20, 0x35, 0x25, 0x06
SECCOMP_RET_ERRNO, SECCOMP_RET_ALLOW = 0x0005_0000, 0x7FFF_0000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2

#: Each instruction: its code, how many to skip if true and if false, and its operand.
FILTER = [
    (BPF_LOAD, 0, 0, 0),
    (BPF_JUMP_GE, 0, 2, FIRST_IO_URING_CALL),
    (BPF_JUMP_GT, 1, 0, LAST_IO_URING_CALL),
    (BPF_RETURN, 0, 0, SECCOMP_RET_ERRNO | errno.EPERM),
    (BPF_RETURN, 0, 0, SECCOMP_RET_ALLOW),
]
_instructions = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in FILTER))
_program = struct.pack("HP", len(FILTER), ctypes.addressof(_instructions))
_prctl = ctypes.CDLL(None).prctl


def deny_io_uring() -> None:
    """For `preexec_fn`: io_uring's system calls fail with EPERM in this process and its descendants."""
    zeros = [ctypes.c_ulong(0)] * 3
    assert _prctl(PR_SET_NO_NEW_PRIVS, ctypes.c_ulong(1), *zeros) == 0
    assert _prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), _program, *zeros[:2]) == 0
