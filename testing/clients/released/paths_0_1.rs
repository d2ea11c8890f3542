//! Uses every path and method of release 0.1 that a `compat` module restores. `cargo xtask test "released examples"` compiles it.

mod of_broker {
    use broker::config::value::Refusal as ValueRefusal;
    use broker::controller::{Controller, Output, ReplayError, Ticket, replay, snapshot};
    use broker::front::message::{
        Ask, AskPart, Failure, FetchAsk, Fetched, ListAsk, Listed, Message, ProduceAsk, Produced, Tell, TellPart,
    };
    use broker::front::patience::Ending;
    use broker::group::{GroupAsk, GroupTell};
    use broker::image::{
        ApplyError, Change, INTERNAL_TOPICS, MetadataImage, PartitionChange, PartitionImage, TopicId, TopicImage,
        cluster_id, diff, random_uuid, shard_of,
    };
    use broker::io::{Effect, Input};
    use broker::legacy::LegacyClients;
    use broker::partition::append;
    use broker::replay::ReplayOf;
    use broker::{Baggage, LogId, PartitionKey, Refusal, Store, Then};

    const _: &[protocol::ApiKey] = broker::api::SERVED;
    const _: u64 = broker::limits::PRODUCER_CHECK_INTERVAL_MS;

    fn same_types(
        it: (broker::front::Baggage, broker::front::traffic::Baggage, broker::request::Refusal, broker::front::Ticket),
    ) -> (Baggage, Baggage, Refusal, broker::front::message::Ticket) {
        it
    }

    fn shard<S: Store>(broker: &mut broker::Broker<S>, key: PartitionKey) -> Vec<LogId> {
        let then: broker::append_then::Then = Then::Group(1);
        broker.append_then(key, Vec::new(), then);
        broker.strays().collect()
    }

    fn controller(controller: &mut Controller) -> Option<Ticket> {
        use Output::Append;
        controller.appended(Ticket(1), Ok(()));
        if let Some(Append { ticket, .. }) = controller.poll() { Some(ticket) } else { controller.last_pending_change() }
    }

    fn metadata(empty: MetadataImage, bytes: &[u8]) -> Result<MetadataImage, ReplayError> {
        replay(snapshot::decode(empty, 1, bytes)?, None, [])
    }

    fn settings() -> Result<(), broker::config::Refusal> {
        broker::config::topic::validate("retention.ms", "1")?;
        Err(ValueRefusal::new("key", "value", "allowed"))
    }
}

mod of_cli {
    use cli::applet::{definition, names, two_dashes};
    use cli::client::Api;

    fn decodes<Q: Api>(frame: &[u8]) -> bool {
        Q::decode(&mut protocol::Reader::new(frame), Q::SPOKEN.max).is_ok()
    }
}

mod of_engine {
    use engine::log::testing::floor_file;
    use engine::log::{AppendError, FloorEntry, FloorFile};

    fn checkpoint(entries: Vec<FloorEntry>) -> Vec<u8> {
        floor_file(&FloorFile { incarnation: 1, clean: true, entries })
    }

    fn is_full(error: AppendError) -> bool {
        matches!(error, AppendError::Full)
    }
}

mod of_node {
    use node::cold::Patience::Endless;
    use node::config::Level;
    use node::crew::{Contents, Crew, CrewError, Orders};

    fn serve(crew: &mut Crew, bound: &node::endpoints::Bound) -> Result<Contents, CrewError> {
        let _: &std::net::TcpListener = bound.socket_of(0);
        crew.serve()
    }

    fn is_urgent(level: Level) -> bool {
        match level {
            Level::Info => false,
            Level::Warning => true,
        }
    }
}

mod of_transports {
    use engine::io::Done;
    use engine::mem::Buf;
    use engine::time::Mono;
    use transport_quic::frame::{Decoder, FrameError, PREFIX_LEN, prefix};
    use transport_tcp::limits::Limits;
    use transport_tcp::{ConnId, Tally, TcpTransport};

    /// The trait `transport::Transport` is not in scope.
    fn turn(tcp: &mut TcpTransport, conn: ConnId, done: Done, room: Buf, now: Mono) {
        tcp.handle(done, now);
        tcp.tick(now);
        let _ = (tcp.poll_event(), tcp.poll_op(), tcp.poll_large(), tcp.large_front(conn));
        tcp.place(conn, 0, room);

        tcp.reply(conn, 0, Vec::new());
        tcp.no_reply(conn, 1);
        tcp.close(conn, 2, String::new());

        tcp.set_read_pressure(true);
        tcp.set_wanted(1);
        tcp.stop();
        tcp.close_all();
    }

    fn observe(tcp: &TcpTransport) -> (usize, Tally, Option<Mono>) {
        (tcp.connection_count(), tcp.tally(), tcp.next_deadline())
    }
}
