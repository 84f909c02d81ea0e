//! The seccomp filter of a container: it rejects what Docker's default profile rejects.
//!
//! Docker lists the allowed calls. This filter lists the others, and rejects every call that is newer than the list.

use nix::libc::{self, sock_filter};

/// `removexattrat` of Linux 6.13. Review the new calls before raising it.
const NEWEST_CALL: u32 = 466;

const DENIED: &[libc::c_long] = &[
    libc::SYS_acct,
    libc::SYS_add_key,
    libc::SYS_bpf,
    libc::SYS_clock_settime,
    libc::SYS_delete_module,
    libc::SYS_fanotify_init,
    libc::SYS_finit_module,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fsopen,
    libc::SYS_fspick,
    libc::SYS_get_mempolicy,
    libc::SYS_init_module,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_io_uring_setup,
    libc::SYS_kcmp,
    libc::SYS_kexec_load,
    libc::SYS_keyctl,
    libc::SYS_lookup_dcookie,
    libc::SYS_mbind,
    libc::SYS_migrate_pages,
    libc::SYS_mount,
    libc::SYS_mount_setattr,
    libc::SYS_move_mount,
    libc::SYS_move_pages,
    libc::SYS_nfsservctl,
    libc::SYS_open_by_handle_at,
    libc::SYS_open_tree,
    libc::SYS_perf_event_open,
    libc::SYS_pidfd_getfd,
    libc::SYS_pivot_root,
    libc::SYS_process_madvise,
    libc::SYS_quotactl,
    libc::SYS_quotactl_fd,
    libc::SYS_reboot,
    libc::SYS_request_key,
    libc::SYS_set_mempolicy,
    libc::SYS_set_mempolicy_home_node,
    libc::SYS_setdomainname,
    libc::SYS_sethostname,
    libc::SYS_setns,
    libc::SYS_settimeofday,
    libc::SYS_swapoff,
    libc::SYS_swapon,
    libc::SYS_syslog,
    libc::SYS_umount2,
    libc::SYS_unshare,
    libc::SYS_userfaultfd,
    libc::SYS_vhangup,
    // `lsm_get_self_attr`, `lsm_set_self_attr` and `lsm_list_modules`, which libc lacks.
    459,
    460,
    461,
];

#[cfg(target_arch = "x86_64")]
const DENIED_ON_ARCHITECTURE: &[libc::c_long] = &[
    libc::SYS__sysctl,
    libc::SYS_ioperm,
    libc::SYS_iopl,
    libc::SYS_kexec_file_load,
    libc::SYS_sysfs,
    libc::SYS_uselib,
    libc::SYS_ustat,
];
/// `kexec_file_load` in the kernel's generic table, which libc lacks for some targets.
#[cfg(not(target_arch = "x86_64"))]
const DENIED_ON_ARCHITECTURE: &[libc::c_long] = &[294];

/// Socket families that are obsolete, or reach beyond the container like `AF_ALG` (38) and `AF_VSOCK` (40).
const DENIED_FAMILIES: [u32; 9] = [12, 19, 20, 23, 25, 34, 37, 38, 40];
/// `AF_MCTP`.
const NEWEST_FAMILY: u32 = 45;
/// Combinations of `PER_LINUX32` and `UNAME26`, and the query.
const PERSONALITIES: [u32; 5] = [0, 8, 0x2_0000, 0x2_0008, 0xffff_ffff];
const NAMESPACE_FLAGS: [libc::c_int; 7] = [
    libc::CLONE_NEWCGROUP,
    libc::CLONE_NEWIPC,
    libc::CLONE_NEWNET,
    libc::CLONE_NEWNS,
    libc::CLONE_NEWPID,
    libc::CLONE_NEWUSER,
    libc::CLONE_NEWUTS,
];

/// The `AUDIT_ARCH` of this program.
#[cfg(target_arch = "x86_64")]
const NATIVE: u32 = 0xc000_003e;
#[cfg(target_arch = "aarch64")]
const NATIVE: u32 = 0xc000_00b7;
#[cfg(target_arch = "riscv64")]
const NATIVE: u32 = 0xc000_00f3;
/// `AUDIT_ARCH_I386`. As in Docker, the filter cannot see the arguments of its `socketcall`.
const I386: u32 = 0x4000_0003;
/// The denied calls in the numbering of `asm/unistd_32.h`, with their variants for 32 bits.
const I386_DENIED: &[u32] = &[
    21, 22, 25, 51, 52, 62, 74, 79, 86, 87, 88, 101, 103, 110, 111, 113, 115, 121, 128, 129, 131,
    134, 135, 149, 166, 169, 217, 253, 264, 274, 275, 276, 283, 286, 287, 288, 294, 310, 317, 336,
    338, 342, 346, 349, 350, 357, 374, 404, 425, 426, 427, 428, 429, 430, 431, 432, 433, 438, 440,
    442, 443, 450, 459, 460, 461,
];
const I386_CLONE: u32 = 120;
const I386_PERSONALITY: u32 = 136;
const I386_SOCKET: u32 = 359;

const DENY: u32 = libc::SECCOMP_RET_ERRNO | libc::EPERM.unsigned_abs();
const ALLOW: sock_filter = statement(libc::BPF_RET, libc::SECCOMP_RET_ALLOW);
const LOAD_CALL_NUMBER: sock_filter = load(0);
const LOAD_ARCHITECTURE: sock_filter = load(4);
const LOAD_FIRST_ARGUMENT: sock_filter = load(16);

/// Loads a field of `seccomp_data`.
const fn load(offset: u32) -> sock_filter {
    statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset)
}

const fn statement(code: u32, k: u32) -> sock_filter {
    let code = code as u16;
    sock_filter {
        code,
        jt: 0,
        jf: 0,
        k,
    }
}

/// Returns `action` if the loaded value passes the test.
fn return_if(test: u32, value: u32, action: u32) -> [sock_filter; 2] {
    let jump = statement(libc::BPF_JMP | test, value);
    [
        sock_filter { jf: 1, ..jump },
        statement(libc::BPF_RET, action),
    ]
}

/// Runs `section`, which must return, only if the loaded value equals `value`.
fn only_if(value: u32, section: Vec<sock_filter>) -> Vec<sock_filter> {
    let test = statement(libc::BPF_JMP | libc::BPF_JEQ, value);
    let skip = statement(libc::BPF_JMP | libc::BPF_JA, section.len() as u32);
    [vec![sock_filter { jt: 1, ..test }, skip], section].concat()
}

/// Returns `action` if the loaded value is one of at most 200 `values`.
///
/// Whenever a process installs the filter, the kernel compiles it and interprets it for every call number. The values
/// therefore share one return, and are sorted into groups of which only one is searched.
fn return_if_any(values: &[u32], action: u32) -> Vec<sock_filter> {
    const GROUP_SIZE: usize = 8;
    let offset = |count: usize| u8::try_from(count).expect("the lists are short");
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    // The filter is built backwards, so that its current length is the jump distance to its end.
    let mut filter = vec![statement(libc::BPF_RET, action)];
    for (groups_after, group) in sorted.chunks(GROUP_SIZE).rev().enumerate() {
        for (values_after, value) in group.iter().rev().enumerate() {
            let to_end = offset(filter.len());
            filter.push(sock_filter {
                jt: to_end - 1,
                jf: if values_after == 0 { to_end } else { 0 },
                ..statement(libc::BPF_JMP | libc::BPF_JEQ, *value)
            });
        }
        if groups_after > 0 {
            filter.push(sock_filter {
                jt: offset(group.len()),
                ..statement(libc::BPF_JMP | libc::BPF_JGT, group[group.len() - 1])
            });
        }
    }
    filter.reverse();
    filter
}

/// The section of one architecture, given its numbers of the calls.
fn denials(
    denied: &[u32],
    [clone_call, socket_call, personality_call]: [u32; 3],
) -> Vec<sock_filter> {
    let mut filter = vec![LOAD_CALL_NUMBER];
    filter.extend(return_if_any(denied, DENY));

    let flags = NAMESPACE_FLAGS.iter().fold(0, |all, flag| all | flag);
    let mut clone = vec![LOAD_FIRST_ARGUMENT];
    clone.extend(return_if(libc::BPF_JSET, flags.unsigned_abs(), DENY));
    clone.push(ALLOW);
    filter.extend(only_if(clone_call, clone));

    let mut socket = vec![LOAD_FIRST_ARGUMENT];
    socket.extend(return_if_any(&DENIED_FAMILIES, DENY));
    socket.extend(return_if(libc::BPF_JGT, NEWEST_FAMILY, DENY));
    socket.push(ALLOW);
    filter.extend(only_if(socket_call, socket));

    let mut personality = vec![LOAD_FIRST_ARGUMENT];
    personality.extend(return_if_any(&PERSONALITIES, ALLOW.k));
    personality.push(statement(libc::BPF_RET, DENY));
    filter.extend(only_if(personality_call, personality));

    filter.push(ALLOW);
    filter
}

pub(super) fn default_filter() -> Vec<sock_filter> {
    // Calls above `NEWEST_CALL`, including the x32 ABI, and `clone3`, whose flags a filter cannot read, get ENOSYS.
    // Only that error makes libc fall back to an older call.
    let missing = libc::SECCOMP_RET_ERRNO | libc::ENOSYS.unsigned_abs();
    let mut filter = vec![LOAD_CALL_NUMBER];
    filter.extend(return_if(libc::BPF_JGT, NEWEST_CALL, missing));
    filter.extend(return_if(libc::BPF_JEQ, libc::SYS_clone3 as u32, missing));
    filter.push(LOAD_ARCHITECTURE);
    let denied = Vec::from_iter(
        DENIED
            .iter()
            .chain(DENIED_ON_ARCHITECTURE)
            .map(|it| *it as u32),
    );
    let inspected = [libc::SYS_clone, libc::SYS_socket, libc::SYS_personality].map(|it| it as u32);
    filter.extend(only_if(NATIVE, denials(&denied, inspected)));
    filter.extend(only_if(
        I386,
        denials(I386_DENIED, [I386_CLONE, I386_SOCKET, I386_PERSONALITY]),
    ));
    filter.push(statement(libc::BPF_RET, libc::SECCOMP_RET_KILL_PROCESS));
    filter
}

/// Passes the native `bind` to a listener. The default filter rejects unknown architectures, and takes precedence.
pub(super) fn bind_filter() -> Vec<sock_filter> {
    let mut filter = vec![LOAD_ARCHITECTURE];
    filter.extend(only_if(I386, vec![ALLOW]));
    filter.push(LOAD_CALL_NUMBER);
    let notify = libc::SECCOMP_RET_USER_NOTIF;
    filter.extend(return_if(libc::BPF_JEQ, libc::SYS_bind as u32, notify));
    filter.push(ALLOW);
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Interprets the instructions that the filters use, for a call of this architecture.
    fn run(filter: &[sock_filter], call: libc::c_long, argument: u32) -> u32 {
        run_on(NATIVE, filter, call, argument)
    }

    fn run_on(architecture: u32, filter: &[sock_filter], call: libc::c_long, argument: u32) -> u32 {
        let data = [call as u32, architecture, 0, 0, argument, 0];
        let (mut next, mut value) = (0, 0);
        loop {
            let sock_filter { code, jt, jf, k } = filter[next];
            let jump = |is_true| usize::from(if is_true { jt } else { jf });
            next += 1;
            match code {
                0x05 => next += k as usize,
                0x06 => return k,
                0x15 => next += jump(value == k),
                0x20 => value = data[k as usize / 4],
                0x25 => next += jump(value > k),
                0x45 => next += jump(value & k != 0),
                _ => panic!("unknown instruction {code:#x}"),
            }
        }
    }

    #[test]
    fn default_filter_matches_dockers_profile() {
        let filter = default_filter();
        let allowed = libc::SECCOMP_RET_ALLOW;
        let [denied, missing] =
            [libc::EPERM, libc::ENOSYS].map(|it| libc::SECCOMP_RET_ERRNO | it as u32);
        for (call, argument, expected) in [
            (libc::SYS_read, 0, allowed),
            (libc::SYS_chroot, 0, allowed),
            (libc::SYS_mount, 0, denied),
            (libc::SYS_unshare, 0, denied),
            (libc::SYS_io_uring_setup, 0, denied),
            (libc::SYS_clone, libc::CLONE_VM | libc::SIGCHLD, allowed),
            (
                libc::SYS_clone,
                libc::CLONE_VM | libc::CLONE_NEWUSER,
                denied,
            ),
            (libc::SYS_clone3, 0, missing),
            (libc::SYS_socket, libc::AF_INET6, allowed),
            (libc::SYS_socket, libc::AF_VSOCK, denied),
            (libc::SYS_socket, 46, denied),
            (libc::SYS_personality, -1, allowed),
            (libc::SYS_personality, libc::ADDR_NO_RANDOMIZE, denied),
            (467, 0, missing),
            (0x4000_0000 | libc::SYS_mount, 0, missing),
        ] {
            let action = run(&filter, call, argument as u32);
            assert_eq!(action, expected, "call {call} with {argument:#x}");
        }
    }

    #[test]
    fn exactly_the_listed_calls_are_denied() {
        let filter = default_filter();
        for call in 0..=NEWEST_CALL {
            let is_listed = DENIED
                .iter()
                .chain(DENIED_ON_ARCHITECTURE)
                .any(|it| *it == libc::c_long::from(call));
            assert_eq!(run(&filter, call.into(), 0) == DENY, is_listed, "{call}");
            assert_eq!(
                run_on(I386, &filter, call.into(), 0) == DENY,
                I386_DENIED.contains(&call),
                "{call}"
            );
        }
        assert_eq!(run_on(0, &filter, 0, 0), libc::SECCOMP_RET_KILL_PROCESS);
    }

    #[test]
    fn i386_programs_have_the_same_restrictions() {
        let filter = default_filter();
        let (getpid, mount, unshare, geteuid) = (20, 21, 310, 49);
        let [clone, personality, socket] =
            [I386_CLONE, I386_PERSONALITY, I386_SOCKET].map(Into::into);
        for (call, argument, expected) in [
            (getpid, 0, ALLOW.k),
            (mount, 0, DENY),
            (unshare, 0, DENY),
            (clone, libc::CLONE_VM, ALLOW.k),
            (clone, libc::CLONE_VM | libc::CLONE_NEWUSER, DENY),
            (socket, libc::AF_INET, ALLOW.k),
            (socket, libc::AF_VSOCK, DENY),
            (personality, 8, ALLOW.k),
            (personality, libc::ADDR_NO_RANDOMIZE, DENY),
        ] {
            let action = run_on(I386, &filter, call, argument as u32);
            assert_eq!(action, expected, "call {call} with {argument:#x}");
        }
        // On x86-64, this number is `bind`.
        assert_eq!(run_on(I386, &bind_filter(), geteuid, 0), ALLOW.k);
    }
}
