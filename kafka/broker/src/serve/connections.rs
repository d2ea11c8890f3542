//! Moves connections between shards, rejects them, and runs their timers. `authentication` accepts them, and `throttle`
//! applies their quotas.

use super::host::{Control, Effect};
use super::scram_users::ScramState;
use crate::connections::auth::{Authentication, SaslState};
use crate::connections::sessions::Sessions;
use crate::connections::{Conn, ConnTimer, Connections, MovedState};
use crate::counters::Counters;
use crate::io::{ConnId, Now, ReplyPart};
use crate::metadata::MetadataImage;
use crate::{BrokerSettings, Chunk};
use std::collections::VecDeque;
use std::sync::Arc;

/// What [`Connections`] borrows from its shard for the duration of one call.
pub(super) struct Context<'a, C: Chunk> {
    pub(super) now: Now,
    pub(super) image: &'a MetadataImage,
    pub(super) settings: &'a BrokerSettings,
    pub(super) scram: &'a mut ScramState,
    pub(super) counters: &'a mut Counters,
    pub(super) effects: &'a mut VecDeque<Effect<C>>,
}

/// Builds the [`Context`] of the connections. It is a macro because a method would borrow the whole broker.
macro_rules! connection_context {
    ($broker:ident) => {
        &mut $crate::serve::connections::Context {
            now: $broker.now,
            image: &$broker.image,
            settings: &$broker.settings,
            scram: &mut $broker.scram,
            counters: &mut $broker.counters,
            effects: &mut $broker.effects,
        }
    };
}
pub(super) use connection_context;

impl<C: Chunk> Context<'_, C> {
    pub(super) fn control(&mut self, conn: ConnId, control: Control) {
        self.effects.push_back(Effect::Control { conn, control });
    }
}

impl Connections {
    /// Adds a connection that has moved here from another shard, with its fetch session.
    pub(super) fn attach(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        sessions: &mut Sessions,
        conn: ConnId,
        state: MovedState,
    ) {
        let mut connection = Conn {
            auth: state.auth,
            software: state.software,
            share_identity: state.share_identity,
            opened_ms: state.opened_ms,
            is_fenced: state.is_fenced,
            ..Conn::new(state.client)
        };

        if connection.auth.as_ref().is_some_and(|auth| matches!(auth.state, SaslState::Failed)) {
            cx.control(conn, Control::End("it was rejected while moving to another shard".to_owned()));
        }
        if let Some((id, session)) = state.session
            && sessions.adopt_moved(id, *session, cx.now.mono_ms)
        {
            connection.session = Some(id);
        }
        self.add(conn, connection);
    }

    /// Stops serving a connection, and closes it after `delay_ms`. `response` is a last frame to send first, with the
    /// sequence number of its request.
    pub(super) fn reject(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        delay_ms: u64,
        reason: String,
        response: Option<(u64, Vec<u8>)>,
    ) {
        self.stop_serving(cx, conn);
        self.timers.insert((cx.now.mono_ms + delay_ms, conn), ConnTimer::Close(reason, response));
    }

    /// Mutes a connection, and ignores the requests that were already read from it.
    pub(super) fn stop_serving(&mut self, cx: &mut Context<'_, impl Chunk>, conn: ConnId) {
        let Some(connection) = self.by_id.get_mut(&conn) else { return };
        if let Some(ms) = connection
            .auth
            .replace(Authentication::new(Arc::default(), SaslState::Failed, None))
            .and_then(|it| it.deadline_ms)
        {
            self.timers.remove(&(ms, conn));
        }
        cx.control(conn, Control::Mute(true));
    }

    /// Runs the expired timers of connections. Returns whether the Kerberos logins have to be polled.
    pub(super) fn handle_timers(&mut self, cx: &mut Context<'_, impl Chunk>) -> bool {
        self.close_stalled(cx);
        let mut is_poll_due = false;
        while let Some(entry) = self.timers.first_entry().filter(|entry| entry.key().0 <= cx.now.mono_ms) {
            match entry.remove_entry() {
                ((_, conn), ConnTimer::Unmute) => self.unmute(cx, conn),
                (_, ConnTimer::PollKerberos) => is_poll_due = true,
                ((_, conn), ConnTimer::Close(reason, response)) => {
                    let Some(connection) = self.by_id.get_mut(&conn) else { continue };
                    connection.auth = Some(Authentication::new(Arc::default(), SaslState::Failed, None));
                    cx.effects.extend(response.map(|(seq, bytes)| Effect::Reply {
                        conn,
                        seq,
                        parts: vec![ReplyPart::Bytes(bytes)],
                    }));
                    cx.control(conn, Control::End(reason));
                }
            }
        }
        is_poll_due
    }
}
