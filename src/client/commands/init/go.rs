//! Go modules.

use super::project::{Project, Stage};
use super::tree::{file_contains, first_capture, read, visible_names};

pub(super) fn configure_project(project: &mut Project) -> Result<(), String> {
    let Some(text) = read("go.mod")? else {
        return Ok(());
    };
    project.require_tool("go");
    project.step(Stage::Compile, "go build -o bin/ ./...");
    let mut programs = visible_names("cmd");
    if visible_names(".")
        .iter()
        .any(|it| it.ends_with(".go") && file_contains(it, "\nfunc main()"))
    {
        // Go names the program after the module, without its major version.
        programs = Vec::from_iter(first_capture(
            r"(?m)^module\s+\S*?([\w.-]+)(/v\d+)?(\s|$)",
            &text,
        ));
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
        project.add_web_server(&format!("bin/{program}"));
    }
    Ok(())
}
