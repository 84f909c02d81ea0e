//! `aurora quota`.

use crate::client::args::QuotaGet;
use crate::client::exit::{CommandError, Exit, Outcome};
use crate::client::render::quota as render;
use crate::client::scheduler::{COMMAND_FAILURE, Retry};
use crate::client::session::Session;
use crate::thrift::api::ResponseResult;
use crate::thrift::service::{GetQuota, Request};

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
