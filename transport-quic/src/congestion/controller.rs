//! Implements quinn's `Controller`. Acknowledgements become rate samples, and the window is the model's window, capped
//! by the ceiling.

use crate::congestion::ceiling::Ceiling;
use crate::congestion::delivery::Delivery;
use crate::congestion::model::Model;
use crate::congestion::window_scale::WindowScale;
use crate::limits::INITIAL_WINDOW_PACKETS;
use quinn_proto::RttEstimator;
use quinn_proto::congestion::{Controller, ControllerFactory};
use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

/// Creates controllers that send at the measured delivery rate.
pub(super) struct Rate;

impl ControllerFactory for Rate {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        let mtu = current_mtu.into();
        let (delivery, model, ceiling) = (Delivery::new(now), Model::new(now, mtu), Ceiling::new(now));
        Box::new(RateController {
            delivery,
            model,
            ceiling,
            window_scale: WindowScale::NONE,
            mtu,
            has_mtu_shrunk: false,
        })
    }
}

#[derive(Clone)]
struct RateController {
    delivery: Delivery,
    model: Model,
    ceiling: Ceiling,
    window_scale: WindowScale,
    mtu: u64,
    /// quinn has detected a black hole, and reports the losses that revealed it next.
    has_mtu_shrunk: bool,
}

impl Controller for RateController {
    fn on_ack(&mut self, _now: Instant, sent: Instant, bytes: u64, _app_limited: bool, _rtt: &RttEstimator) {
        self.delivery.on_ack(sent, bytes);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, _largest: Option<u64>) {
        if app_limited {
            self.delivery.on_app_limited(in_flight);
        }
        if let Some(sample) = self.delivery.end_acks(now, in_flight) {
            if !self.model.is_draining() {
                self.window_scale.on_sample(&sample, self.window());
            }
            // Lost packets occupy the window too, but the model sees only delivered ones.
            let window_scale = self.window_scale.factor / (1.0 - self.ceiling.random_loss());
            self.model.on_sample(now, &sample, window_scale, self.mtu);
            self.ceiling.on_sample(&sample, self.model.window(self.mtu), self.mtu);
        }
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent_congestion: bool, lost_bytes: u64) {
        if std::mem::take(&mut self.has_mtu_shrunk) {
            // The recent losses were due to packet size, not congestion.
            self.ceiling = Ceiling::new(now);
        } else if is_persistent_congestion {
            // The path may have changed during the outage.
            self.model = Model::new(now, self.mtu);
            self.ceiling.on_persistent_congestion(now);
        } else if lost_bytes == 0 {
            self.ceiling.on_marked(now, sent, self.window());
        } else {
            self.ceiling.on_lost(now, sent, lost_bytes, self.window(), self.mtu);
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.has_mtu_shrunk = u64::from(new_mtu) < self.mtu;
        self.mtu = new_mtu.into();
    }

    fn window(&self) -> u64 {
        self.model.window(self.mtu).min(self.ceiling.bytes(self.mtu))
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        INITIAL_WINDOW_PACKETS * self.mtu
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
