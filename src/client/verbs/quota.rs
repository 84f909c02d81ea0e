//! `aurora quota`.

use crate::args::QuotaGet;
use crate::exit::{CommandError, Exit, Outcome};
use crate::render::quota as render;
use crate::scheduler::{COMMAND_FAILURE, Retry};
use crate::session::Session;
use aurora_thrift::api::ResponseResult;
use aurora_thrift::service::{GetQuota, Request};

/// Shows a role's quota.
pub fn get(session: &mut Session<'_, '_>, args: &QuotaGet) -> Outcome {
    let request = Request::GetQuota(Box::new(GetQuota {
        owner_role: Some(args.role.role.clone()),
    }));
    let heading = (Exit::Api, COMMAND_FAILURE);
    let result = session.demand(&args.role.cluster, &request, Retry::Always, heading)?;
    let Some(ResponseResult::GetQuotaResult(quota)) = result else {
        let message = "the scheduler's reply holds no quota";
        return Err(CommandError::new(Exit::Unknown, message));
    };
    if session.world.json {
        session.world.answer(&render::json(&quota));
    } else {
        session.world.print(&render::text(&quota));
    }
    Ok(Exit::Ok)
}
