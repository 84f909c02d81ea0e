//! Loads jobs for the tests of the loader, as the client does after the loader has answered.
//!
//! Each line of standard input is `{"request": REQUEST, "answer": ANSWER | null, "list": BOOL}`.
//! Without an answer, the job file itself is read. The reply is a line with the jobs, their keys,
//! or an error.

use aurora_client::jobfile::{self, LoadError, LoadRequest, Loader};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{self, Write};

#[derive(Deserialize)]
struct Line {
    request: LoadRequest,
    answer: Option<Value>,
    list: bool,
}

fn finish(line: Line) -> Result<Value, LoadError> {
    let request = line.request;
    let file = match line.answer {
        Some(answer) => jobfile::of_answer(&request, answer)?,
        None => jobfile::read(&request, &mut Loader::default())?,
    };
    if line.list {
        let keys = file.keys();
        let keys: Vec<_> = keys.iter().map(|key| json!({ "key": key })).collect();
        return Ok(json!({ "jobs": keys }));
    }
    let loaded = file.load(request.select.as_ref(), &request.user)?;
    Ok(json!(loaded))
}

fn main() -> io::Result<()> {
    for line in io::stdin().lines() {
        let answer = match finish(serde_json::from_str(&line?)?) {
            Ok(answer) => answer,
            Err(LoadError::File(error)) => json!({ "error": error }),
            Err(error) => return Err(io::Error::other(error)),
        };
        writeln!(io::stdout(), "{answer}")?;
    }
    Ok(())
}
