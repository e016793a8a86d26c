//! Runs steps against mock brokers, to test sessions and recovery.

#[cfg(feature = "kafka")]
mod kafka;
mod mqtt;
mod nats;

use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::{Failure, VuNetwork};
use hyperscale_plan::Secrets;
use hyperscale_protocol::{
    Answer, Files, Keep, KeptResponse, Protocol as _, Shared, Trace, VuContext,
};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::broker::client::Broker;
use crate::broker::{BrokerProtocol, Session};

const WITHIN: Duration = Duration::from_secs(20);

struct TestVu<B: Broker>(Session<B>);

impl<B: Broker> TestVu<B> {
    fn new() -> Self {
        let core = BrokerProtocol::<B>::core(&Shared::standalone("test", None));
        Self(BrokerProtocol::<B>::session(&Rc::new(core)))
    }

    /// Runs a step, and returns the number of its automatic retries.
    async fn run(&mut self, keys: &Value) -> Result<u32, Failure> {
        let call = BrokerProtocol::<B>::prepare(keys, &Files::new()).unwrap();
        let vu = VuContext {
            network: &VuNetwork::default(),
            secrets: &Secrets::default(),
            http_client: &(),
            http_connections: &(),
            cookies: None,
            token: None,
        };
        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);

        let step = Box::pin(BrokerProtocol::<B>::call(&mut self.0, &call, vu, &mut answer));
        timeout(WITHIN, step).await.expect("the step hangs")?;
        Ok(trace.resent.get())
    }
}

async fn until(condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(WITHIN, polling).await.expect("the condition stays false");
}
