//! Looks for controllers at the addresses of `zookeeper.connect`.

use super::RETRY_PAUSE;
use super::announcement::{Announcement, Probe};
use crate::config::membership::Voters;
use crate::sys;
use cli::client::Address;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{io, thread};

/// One thread per server, so that a dead host or a slow DNS lookup delays no other. They end after this is dropped.
pub(super) struct Discovery {
    probes: Receiver<(usize, Probe)>,
    is_foreign: Vec<bool>,
}

impl Discovery {
    pub(super) fn start(servers: &[Address]) -> io::Result<Discovery> {
        let (sender, probes) = mpsc::sync_channel(0);
        for (index, server) in servers.iter().cloned().enumerate() {
            let sender = sender.clone();
            sys::spawn_without_signals("discovery", move || {
                while sender.send((index, Announcement::request(&server))).is_ok() {
                    thread::sleep(RETRY_PAUSE);
                }
            })?;
        }
        Ok(Discovery { probes, is_foreign: vec![false; servers.len()] })
    }

    /// The voters that the first responding controller names.
    pub(super) fn find(&mut self, timeout: Duration) -> Option<Voters> {
        let start = Instant::now();
        loop {
            match self.probes.recv_timeout(timeout.checked_sub(start.elapsed())?).ok()? {
                (_, Probe::Controller(announcement)) => return Some(announcement.voters),
                (index, probe) => self.is_foreign[index] = matches!(probe, Probe::Foreign),
            }
            if self.is_all_foreign() {
                return None;
            }
        }
    }

    /// The voters that each controller reports, by the index of its address. Returns once every address has been
    /// probed, or at the timeout.
    pub(super) fn find_all(&self, timeout: Duration) -> Vec<(usize, Voters)> {
        let (start, mut is_probed, mut found) = (Instant::now(), vec![false; self.is_foreign.len()], Vec::new());
        while is_probed.contains(&false)
            && let Some(left) = timeout.checked_sub(start.elapsed())
            && let Ok((index, probe)) = self.probes.recv_timeout(left)
        {
            if let (false, Probe::Controller(announcement)) = (std::mem::replace(&mut is_probed[index], true), probe) {
                found.push((index, announcement.voters));
            }
        }
        found
    }

    /// Whether other programs hold all the addresses, so that waiting is pointless.
    pub(super) fn is_all_foreign(&self) -> bool {
        self.is_foreign.iter().all(|is_foreign| *is_foreign)
    }
}
