//! The end of a run: the faults stop, and everybody gets what he waits for.

use super::{Run, SETTLE_S};
use crate::cluster::client::Client;
use crate::cluster::heir::Heir;
use crate::cluster::plan::Feature;
use crate::cluster::process::Phase;
use crate::cluster::remote::Ctx;
use crate::cluster::truth::Ended;
use crate::cluster::violation::{Place, Violation};
use engine::io::sim::End;
use engine::log::log_of_folder;
use engine::time::Mono;

/// How long the folders of deleted topics may take to leave their names after a start, in milliseconds.
const LEAVE_MS: u64 = 5_000;

/// Topics that are made again, of those that were deleted.
const HEIRS_MAX: usize = 3;

impl Run {
    /// Ends all faults, lets everybody finish, and looks at everything, before and after a clean restart.
    pub(super) fn settle(&mut self, tell: &mut dyn FnMut(&str)) -> Result<(), Violation> {
        self.world.end_not();
        self.world.faults(|faults| faults.end_all());
        self.world.drift_wall(0);
        let now = self.world.now();
        self.clients.iter_mut().for_each(|client| client.remote_mut().hold(now, now));
        self.gateways.calm();
        let was_troubled = self.nemesis.is_troubled;
        self.nemesis.end();
        self.look_after_process(tell)?;
        self.note_damage();
        if was_troubled {
            // What was fenced by an error is verified and served again by a restart, as an operator would do it.
            self.end_process(End::Kill);
            self.start(tell, Ended::Killed)?;
        }
        self.nemesis.is_troubled = self.truth.has_damage();
        (self.is_calm, self.calm_since) = (true, self.world.now());
        tell(&format!("{:?} calm", self.world.now()));
        self.let_settle(tell)?;
        let ended = self.stop_cleanly(tell)?;
        self.clients.clear();
        self.start(tell, ended)?;
        self.check_deleted()
    }

    /// Nothing is left of deleted topics, and their names are free.
    fn check_deleted(&mut self) -> Result<(), Violation> {
        // Damage may have taken away whose logs they were: such are left alone.
        let is_clear = |feature| !self.plan.has(feature);
        if !is_clear(Feature::Rot) || !is_clear(Feature::DiskDamage) {
            return Ok(());
        }
        self.work_until(self.world.now().plus_millis(LEAVE_MS))?;
        let deleted: Vec<String> = self.truth.deleted_names();
        for (path, _) in self.world.fs_list() {
            let mut folders = path.components().map(|part| part.as_os_str().to_string_lossy());
            let back = folders.find_map(|folder| {
                let (topic, index) = log_of_folder(&folder)?;
                deleted.iter().any(|name| name == topic).then(|| Place(topic.to_owned(), index))
            });
            if let Some(at) = back {
                return Err(Violation::Folder { at, what: format!("deleted, and {} is there", path.display()) });
            }
        }
        for name in deleted.into_iter().take(HEIRS_MAX) {
            let mut heir = Client::Heir(Heir::new(self.remote("heir"), name));
            self.alone(&mut heir)?;
        }
        Ok(())
    }

    fn let_settle(&mut self, tell: &mut dyn FnMut(&str)) -> Result<(), Violation> {
        let until = self.world.now().plus_millis(SETTLE_S * 1_000);
        while !self.everybody_settled() {
            let now = self.world.now();
            if now >= until {
                let who = self.unsettled();
                return Err(Violation::Stuck { who, seconds: SETTLE_S });
            }
            self.work_until(Mono(now.0 + 100_000_000).min(until))?;
            // A stop that was asked for before may end only now.
            self.look_after_process(tell)?;
        }
        Ok(())
    }

    fn everybody_settled(&mut self) -> bool {
        self.unsettled().is_empty()
    }

    fn unsettled(&mut self) -> String {
        let ctx = Ctx {
            world: &self.world,
            listeners: &[],
            gateways: &self.gateways,
            truth: &mut self.truth,
            now: self.world.now(),
            wall_ms: 0,
            is_calm: true,
            calm_since: self.calm_since,
            life: self.starts,
            is_troubled: false,
        };
        let busy = self.clients.iter().filter(|client| !client.is_settled(&ctx));
        let mut names: Vec<String> = busy.map(|client| client.plight(&ctx)).collect();
        if !self.admin.is_settled() {
            names.push(self.admin.remote.who.clone());
        }
        names.join(", ")
    }

    /// Stops the node, and says whether it was in time.
    fn stop_cleanly(&mut self, tell: &mut dyn FnMut(&str)) -> Result<Ended, Violation> {
        if let Some(process) = &mut self.process {
            process.request_stop();
        }
        // A slow disk takes its time, and a stop waits for it.
        let patience_ms = if self.is_slow { 600_000 } else { 10_000 };
        self.work_until(self.world.now().plus_millis(patience_ms))?;
        match self.process.as_ref().map(|process| (process.phase(), process.failure().map(str::to_owned))) {
            Some((Phase::Ended, None)) => {}
            Some((Phase::Ended, Some(_))) if self.truth.has_damage() => {}
            Some((Phase::Ended, Some(reason))) => return Err(Violation::Stop(reason)),
            _ => return Err(Violation::Stop(format!("it takes more than {patience_ms} ms"))),
        }
        self.summary.restarts += 1;
        tell(&format!("{:?} stopped", self.world.now()));
        self.end_process(End::PowerCut);
        Ok(Ended::Cleanly)
    }
}
