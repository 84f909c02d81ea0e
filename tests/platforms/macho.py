"""Usage: python3 macho.py BINARY

Checks what macOS requires to start the client. The layouts are those of Apple's mach-o/loader.h and kern/cs_blobs.h.
"""

import hashlib
import struct
import sys
from pathlib import Path

MH_MAGIC_64, MH_EXECUTE, CPU_TYPE_ARM64, PLATFORM_MACOS = 0xFEEDFACF, 2, 0x100000C, 1
LC_LOAD_DYLIB, LC_UUID, LC_CODE_SIGNATURE, LC_BUILD_VERSION = 0xC, 0x1B, 0x1D, 0x32
CSMAGIC_EMBEDDED_SIGNATURE, CSMAGIC_CODEDIRECTORY, CS_HASHTYPE_SHA256 = 0xFADE0CC0, 0xFADE0C02, 2
# As in the manual and the formula.
OLDEST_MACOS = 13
SYSTEM_LIBRARIES = {f"/usr/lib/lib{it}.dylib" for it in ("System.B", "iconv.2", "charset.1")}


def check_signature(binary: bytes, start: int) -> None:
    magic, _, _, _, offset = struct.unpack_from(">5I", binary, start)
    assert magic == CSMAGIC_EMBEDDED_SIGNATURE
    directory = binary[start + offset :]
    magic, hashes, limit, kind, page_bits = struct.unpack_from(">I12xI12xIxBxB", directory)
    assert (magic, limit, kind) == (CSMAGIC_CODEDIRECTORY, start, CS_HASHTYPE_SHA256)
    code, page = binary[:limit], 1 << page_bits
    digests = b"".join(hashlib.sha256(code[it : it + page]).digest() for it in range(0, limit, page))
    assert directory[hashes:].startswith(digests), "the binary has changed since it was signed"


def main() -> None:
    binary = Path(sys.argv[1]).read_bytes()
    magic, cpu, _, kind, count = struct.unpack_from("<5I", binary)
    assert (magic, kind) == (MH_MAGIC_64, MH_EXECUTE)
    commands: dict[int, list[bytes]] = {}
    offset = 32
    for _ in range(count):
        kind, size = struct.unpack_from("<2I", binary, offset)
        commands.setdefault(kind, []).append(binary[offset + 8 : offset + size])
        offset += size
    libraries = [it[16:].rstrip(b"\0").decode() for it in commands[LC_LOAD_DYLIB]]
    # Recent versions of dyld reject a duplicate library and a missing UUID.
    assert sorted(libraries) == sorted(SYSTEM_LIBRARIES.intersection(libraries)), libraries
    assert LC_UUID in commands
    platform, oldest = struct.unpack_from("<2I", commands[LC_BUILD_VERSION][0])
    assert platform == PLATFORM_MACOS and oldest <= OLDEST_MACOS << 16, hex(oldest)
    if cpu == CPU_TYPE_ARM64:
        check_signature(binary, *struct.unpack_from("<I", commands[LC_CODE_SIGNATURE][0]))
    print(f"needs macOS {oldest >> 16} and", *libraries)


if __name__ == "__main__":
    main()
