//! Remedies for the commands and options of other tools. The nearest spelling of such a word means something else.

const TABLE: &str = include_str!("equivalents.txt");

fn rows() -> impl Iterator<Item = [&'static str; 3]> {
    let lines = TABLE.lines().filter(|it| !it.starts_with('#'));
    lines.filter_map(|line| Vec::from_iter(line.split(" | ")).try_into().ok())
}

/// Returns the remedy for an unknown command, verb or option after `path`.
pub(super) fn of_word(path: &[&str], word: &str) -> Option<&'static str> {
    let command = path.last().copied().unwrap_or("aurora");
    let has = |list: &str, wanted: &str| list.split(' ').any(|it| it == wanted);
    match rows().find(|[commands, words, _]| has(commands, command) && has(words, word)) {
        Some([.., remedy]) => Some(remedy),
        // Heroku writes TOPIC:VERB.
        None => of_word(path, word.split_once(':')?.0),
    }
}

/// Returns the remedy for invalid arguments that another tool accepts.
pub(super) fn of_arguments(path: &[&str], args: &[String]) -> Option<&'static str> {
    let mut from_tail = args.iter().skip_while(|it| *it != "--tail");
    let is_count = |it: &String| it == "all" || it.parse::<u32>().is_ok();
    match *path.last()? {
        "scale"
            if args
                .iter()
                .any(|it| it.contains('=') && !it.starts_with('-')) =>
        {
            Some("Separate the job and the count with a space: aurora scale web 3")
        }
        "scale" if args.first().is_some_and(is_count) => {
            Some("The job comes first: aurora scale web 3")
        }
        "logs" if from_tail.next().is_some() && !from_tail.next().is_some_and(is_count) => {
            Some("To stream new output, use --follow.")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::read;

    fn error(line: &str) -> Option<String> {
        let args = Vec::from_iter(line.split(' ').map(str::to_owned));
        read(&args, &[]).err().map(|it| it.message)
    }

    #[test]
    fn words_of_other_tools_get_their_equivalent() {
        for (line, remedy) in [
            ("up -d", "'aurora deploy'"),
            ("ps", "'aurora status'"),
            ("rollback", "'aurora revert'"),
            ("ps:scale web=2", "'aurora scale JOB 3'"),
            ("domains:add example.com", "domain="),
            ("cron stop report", "'aurora stop JOB'"),
            ("cron reschedule report", "cron_schedule="),
            ("restore db", "'aurora data restore JOB'"),
            ("secret export", "cannot be read back"),
            ("secret rm db", "'remove'"),
            ("deploy -f app.aurora", "as an argument"),
            ("task logs --previous web", "--history"),
            ("logs web --tail", "--follow"),
            ("logs --tail web", "--follow"),
            ("scale web +1", "total number"),
            ("scale 2 web", "aurora scale web 3"),
            ("scale web=2", "aurora scale web 3"),
        ] {
            let message = error(line).unwrap();
            assert!(message.contains(remedy), "{line}: {message}");
            assert!(!message.contains("did you mean"), "{line}: {message}");
        }
    }

    #[test]
    fn recommended_commands_parse() {
        let lines = TABLE
            .lines()
            .filter(|it| it.starts_with(char::is_alphabetic));
        assert_eq!(rows().count(), lines.count());
        for quoted in rows().flat_map(|[.., remedy]| remedy.split("'aurora ").skip(1)) {
            let error = error(quoted.split('\'').next().unwrap());
            let error = error.filter(|it| !it.starts_with("This directory has no"));
            assert_eq!(error, None, "{quoted}");
        }
    }
}
