//! `aurora quota`.

use crate::args::QuotaGet;
use crate::exit::{CommandError, Exit, Outcome};
use crate::render::quota as render;
use crate::session::Session;
use aurora_thrift::service::{GetQuota, Request};

/// Shows a role's quota.
pub(crate) fn get(session: &mut Session<'_, '_>, args: &QuotaGet) -> Outcome {
    let request = Request::GetQuota(Box::new(GetQuota {
        owner_role: Some(args.role.role.clone()),
    }));
    let quota = session.query(&args.role.cluster, &request)?;
    let quota = quota.ok_or_else(|| CommandError::missing("quota"))?;
    if session.ctx.json {
        session.ctx.print_json(&render::json(&quota));
    } else {
        session.ctx.print_block(&render::text(&quota));
    }
    Ok(Exit::Ok)
}
