//! Consumer groups. What is known about them is read in [`read`], [`lag`] and [`verdict`], what can be done to them is in
//! [`change`] and [`reset`]. Our own face on both, `ringlog groups`, is in [`own`] and [`status`]; that of
//! `kafka-consumer-groups` in [`kafka`] and [`print`].

pub(crate) mod change;
pub mod kafka;
mod lag;
mod own;
mod plan;
mod print;
pub(crate) mod read;
pub(crate) mod reset;
mod status;
mod table;
pub(crate) mod time;
mod verdict;

pub use change::commit;
pub use own::{GroupsArgs, run};
pub use read::assigned;
pub(crate) use reset::now_ms;
pub(crate) use time::text as moment_text;
pub use verdict::with_lags;

use crate::client::{Client, Error};
use plan::Place;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

/// What a group has committed, for a consumer that goes on there.
pub(crate) fn committed_offsets(
    client: &mut Client,
    group: &str,
    places: &[Place],
) -> Result<BTreeMap<Place, i64>, Error> {
    let all = read::committed_once(client, group, Some(places))?;
    Ok(all.into_iter().map(|(place, committed)| (place, committed.offset)).collect_map())
}

/// Milliseconds since 1970 of a moment, or of a duration ago if it begins with a dash. Beside Kafka's spellings there are those that people
/// type: `2024-01-01` is that day's beginning, `-1h` an hour ago.
pub(crate) fn moment_or_ago(text: &str) -> Result<i64, time::TimeError> {
    let Some(ago) = text.strip_prefix('-') else {
        return time::moment(text).or_else(|error| time::moment(&format!("{text}T00:00")).map_err(|_| error));
    };
    let short = crate::units::duration_ms(ago).and_then(|ms| i64::try_from(ms).ok());
    Ok(now_ms().saturating_sub(short.map_or_else(|| time::duration(ago), Ok)?))
}

/// The names of all groups.
pub(crate) fn names(client: &mut Client) -> Result<Vec<String>, Error> {
    Ok(read::list(client, &[], &[])?.into_iter().map(|group| group.id).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_as_people_type_them() {
        assert_eq!(moment_or_ago("2024-01-01"), Ok(1_704_067_200_000));
        assert_eq!(moment_or_ago("2024-01-01T00:00:00.000"), Ok(1_704_067_200_000));
        for hour in ["-1h", "-PT1H", "-60m"] {
            let moment = moment_or_ago(hour).expect(hour);
            let ago = now_ms() - moment;
            assert!((3_600_000..3_660_000).contains(&ago), "{hour}: {ago}");
        }
        assert!(["", "-", "-1x", "2024-13-01", "soon"].iter().all(|text| moment_or_ago(text).is_err()));
    }
}
