//! The released queue of broker inputs, and the methods that report to it.
#![allow(deprecated, reason = "the released forms use each other")]

use crate::cluster::dial::Dialer;
use crate::cluster::files::{ClusterFiles, Work};
use crate::store::EngineChunk;
use crate::store::cluster_files::ClusterSink;
use broker::Input;
use engine::shard::Io;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

#[doc(hidden)]
#[deprecated(note = "only the node itself needs it")]
pub type Inbox = Rc<RefCell<VecDeque<Input<EngineChunk>>>>;

fn sink_of(inbox: Inbox) -> ClusterSink {
    Rc::new(move |input| inbox.borrow_mut().push_back(Input::Cluster(input)))
}

impl Dialer {
    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn new(io: Io, inbox: Inbox) -> Dialer {
        Dialer::with_sink(io, sink_of(inbox))
    }
}

impl ClusterFiles {
    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn begin(self: Rc<Self>, work: Work, inbox: Inbox) {
        self.submit(work, sink_of(inbox));
    }

    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn store_high_watermarks(self: Rc<Self>, bytes: Vec<u8>) {
        self.write_high_watermarks(bytes, Rc::new(drop));
    }

    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn store_high_watermarks_for(self: Rc<Self>, bytes: Vec<u8>, inbox: Inbox) {
        self.write_high_watermarks(bytes, sink_of(inbox));
    }
}
