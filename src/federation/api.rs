//! Reads and writes of one region's leader in another region.

use std::time::Duration;

use super::wire::{RegionRequest, RegionResponse};
use super::{Federation, NoPath, REQUEST_TIMEOUT};
use tumen_rpc::{ApiError, Call, CallError, CallResponse, Query, QueryResponse};

impl From<NoPath> for ApiError {
    fn from(error: NoPath) -> Self {
        Self::Refused(error.to_string())
    }
}

impl Federation {
    /// Performs a read in another region.
    pub async fn read(&self, region: &str, query: Query) -> Result<QueryResponse, ApiError> {
        let limit = query.wait + 2 * REQUEST_TIMEOUT;
        let request = RegionRequest::Read(Box::new(query));
        match self.request(region, &request, limit).await? {
            RegionResponse::Read(result) => *result,
            _ => Err(mismatch()),
        }
    }

    /// Performs a write in another region.
    pub async fn call(&self, region: &str, call: Call) -> Result<CallResponse, ApiError> {
        let limit = call.timeout;
        let request = RegionRequest::Call(Box::new(call));
        match self.request(region, &request, limit).await? {
            RegionResponse::Call(result) => *result,
            _ => Err(mismatch()),
        }
    }

    /// Tries the servers of a region in turn. That is safe for calls too: they carry a request id.
    async fn request(
        &self,
        region: &str,
        request: &RegionRequest,
        limit: Duration,
    ) -> Result<RegionResponse, ApiError> {
        let mut reason = "no server is known".to_owned();
        let mut may_be_applied = false;
        for server in self.routes(region)? {
            match self.send(server, request, limit).await {
                Ok(response) => return Ok(response),
                Err(CallError::Rejected { reason, .. }) => return Err(ApiError::Refused(reason)),
                Err(error) => {
                    let is_write = matches!(request, RegionRequest::Call(_));
                    may_be_applied |= is_write && !error.is_safe_to_retry();
                    reason = error.to_string();
                }
            }
        }
        if may_be_applied {
            return Err(ApiError::Unknown(reason));
        }
        let region = region.to_owned();
        Err(NoPath::Unreachable { region, reason }.into())
    }
}

fn mismatch() -> ApiError {
    ApiError::Unknown("the response does not match the request".to_owned())
}
