"""Usage, as root on x86-64: python3 old_kernel.py VERSION COMMAND...

Runs a command for which all system calls newer than this version of Linux fail with ENOSYS.
"""

import ctypes
import errno
import os
import struct
import sys

# Numbers are assigned in order. These are finit_module and rseq.
LAST_CALL = {"3.10": 313, "4.18": 334}
BPF_LOAD, BPF_JUMP_IF_GREATER, BPF_RETURN = 0x20, 0x25, 0x06
SECCOMP_RET_ERRNO, SECCOMP_RET_ALLOW = 0x5_0000, 0x7FFF_0000
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2

instructions = [
    (BPF_LOAD, 0, 0, 0),
    (BPF_JUMP_IF_GREATER, 0, 1, LAST_CALL[sys.argv[1]]),
    (BPF_RETURN, 0, 0, SECCOMP_RET_ERRNO | errno.ENOSYS),
    (BPF_RETURN, 0, 0, SECCOMP_RET_ALLOW),
]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in instructions))
program = struct.pack("HP", len(instructions), ctypes.addressof(code))
if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), program):
    sys.exit(f"cannot install the filter: {os.strerror(ctypes.get_errno())}")
os.execvp(sys.argv[2], sys.argv[2:])
