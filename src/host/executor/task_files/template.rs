//! Renders one file of `Files(render=True)`.

use crate::mustache::{Values, fill_once};
use crate::secrets::Secrets;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

/// What rendering has put into a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Content {
    Unchanged,
    Public,
    Secret,
}

pub(super) struct Renderer<'a> {
    pub(super) values: Values,
    pub(super) secrets: &'a Secrets,
}

/// Other names and their escapes are text, such as a template for another program.
fn is_reference(name: &str) -> bool {
    ["thermos.task_id", "mesos.instance", "mesos.hostname"].contains(&name)
        || ["thermos.ports[", "data[", "secret["]
            .iter()
            .any(|it| name.starts_with(it))
}

impl Renderer<'_> {
    /// Reads one line at a time, because the executor counts toward the task's memory limit.
    pub(super) fn render(
        &self,
        mut source: impl Read + Seek,
        output: impl Write,
    ) -> io::Result<Content> {
        source.rewind()?;
        let (mut source, mut output) = (BufReader::new(source), BufWriter::new(output));
        let (mut content, mut line) = (Content::Unchanged, Vec::new());
        while source.read_until(b'\n', &mut line)? > 0 {
            for chunk in line.utf8_chunks() {
                let text = fill_once(chunk.valid(), is_reference, |name| {
                    let secret = self
                        .secrets
                        .resolve(name)
                        .inspect(|_| content = Content::Secret);
                    secret.or_else(|| self.values.0.get(name).cloned())
                });
                if text != chunk.valid() {
                    content = content.max(Content::Public);
                }
                output.write_all(text.as_bytes())?;
                output.write_all(chunk.invalid())?;
            }
            line.clear();
        }
        output.flush().map(|()| content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::SecretValue;

    #[test]
    fn only_known_references_change() {
        let value = SecretValue(b"{{mesos.instance}}{{&secret[a]}}".to_vec());
        let renderer = Renderer {
            values: Values([("mesos.instance".to_owned(), "3".to_owned())].into()),
            secrets: &Secrets([("secret[a]".to_owned(), value.clone())].into()),
        };
        let foreign = b"{{ .Name }} {{&x}} {{data['a']}} {{mesos.x}}\r\n\xff{{";
        let cases: [(&[u8], &[u8], _); 4] = [
            (foreign, foreign, Content::Unchanged),
            (b"\xe4{{{mesos.instance}}}", b"\xe4{3}", Content::Public),
            (b"{{&secret[a]}}", b"{{secret[a]}}", Content::Public),
            (b"{{secret[a]}}", &value.0, Content::Secret),
        ];
        for (source, expected, content) in cases {
            let mut output = Vec::new();
            let found = renderer.render(io::Cursor::new(source), &mut output);
            assert_eq!((found.unwrap(), &*output), (content, expected));
        }
    }
}
