//! The changes of the cluster's [history](crate::metadata::history) and of its backup's window, which brokers and
//! `ringlog restore` request. [`Plan::bucket_step`](super::plan::Plan::bucket_step) carries them out.
//!
//! Like a [restore's steps](super::restore_steps), each is a resource of a private type in an IncrementalAlterConfigs request,
//! and can be repeated.

use protocol::internal::calls::PrivateStep;
use protocol::messages::incremental_alter_configs::AlterConfigsResource;
use tiering::history::Token;

/// One step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BucketStep {
    /// Draws the first token.
    Begin,
    /// A broker has written this token. The controller draws the next.
    Renewed(Token),
    /// A broker that was to write this token has found another history's.
    Foreign(Token),
    /// Ends all changes of the bucket, so that the tiered partitions can be forked into this directory.
    Leave(String),
    /// Continues in that directory, with a new backup.
    Continue(String),
    /// Suspends the backup's window, and has the brokers replace the objects with deleted records.
    BeginPurge,
    /// The window grows again.
    EndPurge,
}

impl BucketStep {
    /// The resource for a request.
    pub fn encode(&self) -> AlterConfigsResource<'static> {
        let text = match self {
            BucketStep::Begin => "begin".to_owned(),
            BucketStep::Renewed(token) => format!("renewed {token}"),
            BucketStep::Foreign(token) => format!("foreign {token}"),
            BucketStep::Leave(directory) => format!("leave {directory}"),
            BucketStep::Continue(directory) => format!("continue {directory}"),
            BucketStep::BeginPurge => "begin-purge".to_owned(),
            BucketStep::EndPurge => "end-purge".to_owned(),
        };
        PrivateStep::Bucket.resource(&text, Vec::new())
    }

    /// `None` unless the resource is a well-formed step.
    pub(crate) fn decode(resource: &AlterConfigsResource<'_>) -> Option<BucketStep> {
        let text = PrivateStep::Bucket.text(resource)?;
        let (kind, argument) = text.split_once(' ').unwrap_or((text, ""));
        Some(match kind {
            "begin" => BucketStep::Begin,
            "renewed" => BucketStep::Renewed(argument.parse().ok()?),
            "foreign" => BucketStep::Foreign(argument.parse().ok()?),
            "leave" => BucketStep::Leave(argument.to_owned()),
            "continue" => BucketStep::Continue(argument.to_owned()),
            "begin-purge" => BucketStep::BeginPurge,
            "end-purge" => BucketStep::EndPurge,
            _ => return None,
        })
    }

    /// Whether brokers send it. The others are an operator's.
    pub(crate) fn is_of_broker(&self) -> bool {
        matches!(self, BucketStep::Begin | BucketStep::Renewed(_) | BucketStep::Foreign(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_have_their_released_text() {
        let token = Token { offset: 5, random: 171 };
        for (step, text) in [
            (BucketStep::Begin, "bucket begin"),
            (BucketStep::Renewed(token), "bucket renewed 5:00000000000000ab"),
            (BucketStep::Foreign(token), "bucket foreign 5:00000000000000ab"),
            (BucketStep::Leave("a b".to_owned()), "bucket leave a b"),
            (BucketStep::Continue("a b".to_owned()), "bucket continue a b"),
            (BucketStep::BeginPurge, "bucket begin-purge"),
            (BucketStep::EndPurge, "bucket end-purge"),
        ] {
            let resource = step.encode();
            assert_eq!(resource.resource_name, text);
            assert_eq!(BucketStep::decode(&resource), Some(step));
        }
    }
}
