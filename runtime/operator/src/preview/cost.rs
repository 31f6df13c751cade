//! The monthly cost in a plan.

use kit_model::{MonthlyCost, Spec};
use serde::Serialize;

use crate::{DryRun, Operator};

/// Monthly cost before and after a commit. An autoscaled group counts with its current size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CostForecast {
    /// Cost of the committed revision. None for a cluster that does not run, or that has a type
    /// whose price the provider no longer lists.
    pub before: Option<MonthlyCost>,
    /// Cost of the planned revision.
    pub after: MonthlyCost,
}

impl DryRun {
    /// Adds the monthly cost, or a warning if the provider's prices cannot be read.
    pub(super) async fn add_cost(
        &mut self,
        operator: &Operator,
        before: Option<&Spec>,
        after: &Spec,
    ) {
        let provider = operator.provider();
        match operator.call_provider(provider.monthly_cost(after)).await {
            Ok(Some(after)) => {
                let before = match before {
                    Some(spec) => operator.call_provider(provider.monthly_cost(spec)).await,
                    None => Ok(None),
                };
                let before = before.unwrap_or_default();
                self.monthly_cost = Some(CostForecast { before, after });
            }
            Ok(None) => {}
            Err(error) => {
                let warning = format!("the monthly cost is unknown: {}", error.message);
                self.warnings.push(warning);
            }
        }
    }
}
