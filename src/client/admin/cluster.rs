//! Commands that describe a cluster: its leader, and its entry in clusters.json.

use super::command::ParsedCommand;
use super::{Admin, fail};
use crate::exit::Outcome;
use crate::transport::scheduler::{Retry, TransportError};
use crate::transport::{tunnel, zookeeper};
use aurora_base::secret::hide;
use aurora_thrift::service::{NoArguments, Request};
use serde_json::{Map, Value};

pub(super) fn get_scheduler(admin: &mut Admin<'_, '_>) -> Outcome<()> {
    let uri = admin.session.cluster(&admin.cluster)?.scheduler_uri()?;
    let uri = match uri.strip_prefix(zookeeper::SCHEME) {
        Some(place) => zookeeper::find(place).map_err(fail)?,
        None => find_leader(admin, uri.contains(','))?.unwrap_or(uri),
    };
    let uri = hide(uri.trim_end_matches('/')).into_owned();
    admin.print(&format!("Found leading scheduler at: {uri}"));
    Ok(())
}

/// Returns the leader's URL, unless the configured address already names it.
fn find_leader(admin: &mut Admin<'_, '_>, is_list: bool) -> Outcome<Option<String>> {
    let (scheduler, ctx) = admin.session.connect(&admin.cluster)?;
    // COMPAT: a single address is printed even if its scheduler is down.
    if is_list {
        let request = Request::GetTierConfigs(Box::new(NoArguments));
        scheduler.call(ctx, &request, Retry::Always)?;
    }
    // Apache Aurora's scheduler reveals the leader only by a redirect.
    let redirected = scheduler
        .last_url()
        .filter(|it| !it.starts_with(tunnel::URL));
    let redirected = redirected.and_then(|it| Some(it.strip_suffix("/api")?.to_owned()));
    let page = match scheduler.read_page_once("leader") {
        // An election is in progress.
        Err(TransportError::Unavailable(_)) => scheduler.read_page(ctx, "leader")?,
        Err(error) if !is_list => {
            admin.warn(&format!(
                "This is the configured address; cannot confirm that it leads: {error}"
            ));
            Vec::new()
        }
        page => page.unwrap_or_default(),
    };
    let leader: Value = serde_json::from_slice(&page).unwrap_or_default();
    let url = leader["url"].as_str().map(str::to_owned);
    Ok(url
        .filter(|_| is_list || leader["is_self"] == false)
        .or(redirected))
}

pub(super) fn get_cluster_config(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let (sh, export) = (given.is_on("sh"), given.is_on("export"));
    if export && !sh {
        return Err(fail("--export requires --sh"));
    }
    let properties = admin.session.cluster(&admin.cluster)?.properties.clone();
    if sh {
        let mut lines = Vec::new();
        assignments("AURORA_CLUSTER", &properties, &mut lines);
        let prefix = if export { "export " } else { "" };
        for line in lines {
            admin.session.ctx.print_block(&format!("{prefix}{line}"));
        }
        return Ok(());
    }
    // COMPAT: no trailing newline.
    let text = Value::Object(properties).to_string();
    admin.session.ctx.print_bare(&text);
    Ok(())
}

fn assignments(prefix: &str, properties: &Map<String, Value>, out: &mut Vec<String>) {
    for (name, value) in properties {
        let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
        let name: String = name.chars().map(plain).collect();
        let name = format!("{prefix}_{}", name.to_uppercase());
        match value {
            Value::Object(inner) => assignments(&name, inner, out),
            Value::String(text) => out.push(format!("{name}={}", quoted(text))),
            Value::Null => out.push(format!("{name}=''")),
            other => out.push(format!("{name}={}", quoted(&other.to_string()))),
        }
    }
}

/// Quotes a string as one shell word.
pub(crate) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "@%_+=:,./-".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', "'\"'\"'"))
    }
}
