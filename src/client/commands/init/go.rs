//! Go modules.

use super::project::{Project, Stage};
use super::tree::{capture, entries, mentions, read};

pub(super) fn add(project: &mut Project) -> Result<(), String> {
    let Some(text) = read("go.mod")? else {
        return Ok(());
    };
    project.tool("go");
    project.step(Stage::Compile, "go build -o bin/ ./...");
    let mut programs = entries("cmd");
    if entries(".")
        .iter()
        .any(|it| it.ends_with(".go") && mentions(it, "\nfunc main()"))
    {
        // Go names the program after the module, without its major version.
        programs = Vec::from_iter(capture(r"(?m)^module\s+\S*?([\w.-]+)(/v\d+)?(\s|$)", &text));
    }
    for command in project.commands() {
        if programs
            .iter()
            .any(|it| command.split(' ').next() == Some(it))
        {
            command.insert_str(0, "bin/");
        }
    }
    if let [program] = &programs[..] {
        project.serve(&format!("bin/{program}"));
    }
    Ok(())
}
