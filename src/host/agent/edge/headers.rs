//! The headers that the edge removes from a visitor's request.
//!
//! WSGI, Rack and CGI servers turn `-` and `_` into the same character, PHP also `.`, and some servers any punctuation.
//! A visitor could thus forge one of the edge's headers under another spelling.

/// The edge proxy sets or checks these headers itself, so only their alternative spellings are removed.
const EDGE_HEADERS: [&str; 8] = [
    "Content-Length",
    "Content-Type",
    "Transfer-Encoding",
    "X-Forwarded-For",
    "X-Forwarded-Host",
    "X-Forwarded-Port",
    "X-Forwarded-Proto",
    "X-Real-IP",
];

/// The headers that are removed in every spelling.
const FORBIDDEN_HEADERS: [&str; 31] = [
    // Some servers trust these headers instead of those that the edge proxy sets.
    "Client-IP",
    "Forwarded",
    "True-Client-IP",
    "X-Client-IP",
    "X-Forwarded-Prefix",
    "X-Forwarded-Protocol",
    "X-Forwarded-Scheme",
    "X-Forwarded-Server",
    "X-Forwarded-Ssl",
    "X-Script-Name",
    // CGI turns this header into `HTTP_PROXY`, which would redirect the application's own requests.
    "Proxy",
    // The CGI variables of RFC 3875, and the variables that common servers add.
    "Auth-Type",
    "Document-Root",
    "Gateway-Interface",
    "Path-Info",
    "Path-Translated",
    "Query-String",
    "Remote-Addr",
    "Remote-Host",
    "Remote-Ident",
    "Remote-Port",
    "Remote-User",
    "Request-Method",
    "Request-Uri",
    "Script-Filename",
    "Script-Name",
    "Server-Addr",
    "Server-Name",
    "Server-Port",
    "Server-Protocol",
    "Server-Software",
];

/// The punctuation that APIs use in the names of their own headers.
const SEPARATORS: [char; 3] = ['-', '_', '.'];
/// The other punctuation that is valid in a header name. Every header with one of these characters is removed.
const FORBIDDEN_CHARACTERS: &str = "!#$%&'*+^`|~";

/// Returns the lines of Caddy's `reverse_proxy` block that remove the unsafe headers.
pub(super) fn removal_directives() -> String {
    let mut names = Vec::from_iter(FORBIDDEN_HEADERS.into_iter().flat_map(header_name_variants));
    for own in EDGE_HEADERS {
        names.extend(header_name_variants(own).into_iter().filter(|it| it != own));
    }
    names.extend(FORBIDDEN_CHARACTERS.chars().map(|it| format!("*{it}*")));
    String::from_iter(names.iter().map(|it| format!("header_up \"-{it}\"\n")))
}

fn header_name_variants(name: &str) -> Vec<String> {
    let Some((first, rest)) = name.split_once('-') else {
        return vec![name.to_owned()];
    };
    let join = |rest: String| SEPARATORS.map(|it| format!("{first}{it}{rest}"));
    header_name_variants(rest)
        .into_iter()
        .flat_map(join)
        .collect()
}
