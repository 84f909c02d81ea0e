/* Puts the functions of each part of the program side by side, after idle.ld has taken what idle daemons run.
 *
 * Linux maps a program in pieces of 64 KB wherever something is run. In the compiler's order, each piece holds a
 * little of everything, and an agent has most of the client and of the scheduler in its memory.
 *
 * A name in a symbol stands behind its length, as in `6client`. With -C symbol-mangling-version=v0, generic functions
 * also name the types that they are made for. The first line that matches counts, and the rest stays in .text: a line
 * that is out of date costs memory and nothing else. `cargo bench --bench start -- --program=PATH` measures it.
 */
SECTIONS {
    .text.parts : {
        /* Programs other than the daemons. */
        *(.text.*6aurora6client* .text.*_6client* .text.*4ureq* .text.*ureq_proto* .text.*9indicatif* .text.*7console*)
        *(.text.*6replog4tool* .text.*6daemon7thermos* .text.*10quickstart* .text.*4argh*)
        *(.text.*8executor* .text.*9supervise*)
        /* What only some setups use. */
        *(.text.*6rustls* .text.*rustls_pki* .text.*6webpki* .text.*3net3tls* .text.*3net3web* .text.*6gssapi*)
        *(.text.*6argon2* .text.*6bcrypt* .text.*8blowfish* .text.*9sha_crypt* .text.*4sha2*)
        *(.text.*6driver5mesos* .text.*9discovery*)
        *(.text.*10containers* .text.*5agent5fetch* .text.*3net8registry* .text.*6ruzstd* .text.*_3tar*)
        *(.text.*5gimli* .text.*9addr2line* .text.*14rustc_demangle* .text.*9backtrace* .text.*4idna* .text.*icu_*)
        /* What answers clients and browsers. */
        *(.text.*5pages* .text.*4maud* .text.*6flate2* .text.*11miniz_oxide*)
        *(.text.*6thrift* .text.*6aurora3api*)
        *(.text.*10serde_json* .text.*8indexmap* .text.*10task_calls*)
        /* Large, and not run for short lists. */
        *(.text.*5slice4sort*)
        /* The agent. */
        *(.text.*5agent5calls*)
        *(.text.*5agent7observe*)
        *(.text.*6aurora5agent* .text.*_5agent*)
        /* The scheduler. */
        *(.text.*4cron* .text.*4jiff* .text.*9jiff_core*)
        *(.text.*6update* .text.*7updates* .text.*7preempt* .text.*10preemption* .text.*8validate*)
        *(.text.*6replog4wire* .text.*6replog5peers*)
        *(.text.*5fjall* .text.*8lsm_tree*)
        *(.text.*6replog* .text.*5paxos*)
        *(.text.*4http* .text.*4tide* .text.*10http_types* .text.*_3url* .text.*10regex_lite*)
        *(.text.*4imbl*)
        *(.text.*9scheduler* .text.*7storage* .text.*6domain* .text.*6driver*)
        *(.text.*5model*)
    }
} INSERT BEFORE .text;
