//! `aurora secret`.

use argh::{ArgsInfo, FromArgs};

/// Set, import, list and remove secrets.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "secret", example = "aurora secret set db")]
pub(crate) struct Secret {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: SecretVerb,
}

/// The verbs of `aurora secret`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum SecretVerb {
    Set(SecretSet),
    Import(SecretImport),
    List(SecretList),
    Remove(SecretRemove),
}

/// Create or rotate a secret. The value is read from stdin, or from a hidden prompt on a terminal.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "set",
    example = "aurora secret set db",
    example = "aurora secret set shop/prod/db < password.txt"
)]
pub(crate) struct SecretSet {
    /// the secret, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "secret")]
    pub key: String,
    /// store an empty value, without reading stdin
    #[argh(switch)]
    pub empty: bool,
    /// the environment (default: prod)
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
    // Accepted only to reject a value on the command line without repeating it.
    #[argh(positional, hidden_help)]
    pub value: Vec<String>,
}

/// Store each variable of a .env file as a secret with the same name.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "import",
    example = "aurora secret import --prefix shop- .env.production",
    example = "aurora secret import shop-staging/staging staging.env"
)]
pub(crate) struct SecretImport {
    /// the scope, as [CLUSTER/]ROLE/ENV (default: your role), and the file (default: stdin)
    #[argh(positional, arg_name = "scope file")]
    pub words: Vec<String>,
    /// start each name with this text, to keep it apart from those of other applications
    #[argh(option, arg_name = "text")]
    pub prefix: Option<String>,
    /// also change the secrets that jobs use
    #[argh(switch)]
    pub replace: bool,
    /// the environment (default: prod)
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
}

/// List secrets and the jobs that use them. Values are never shown.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list", example = "aurora secret list shop/prod")]
pub(crate) struct SecretList {
    /// the scope, as CLUSTER[/ROLE[/ENV]] or ROLE[/ENV] (default: the whole cluster)
    #[argh(positional, arg_name = "scope")]
    pub scope: Option<String>,
    /// list only this environment
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
}

/// Remove a secret that no job uses.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "remove",
    example = "aurora secret remove shop/prod/db"
)]
pub(crate) struct SecretRemove {
    /// the secret, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "secret")]
    pub key: String,
    /// the environment (default: prod)
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
}
