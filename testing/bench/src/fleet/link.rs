//! The worker's end of a link to a manager.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use hyperscale_model::{Incarnation, NodeId, Role};
use hyperscale_wire::{
    FrameDecoder, Hello, HelloError, Message, PROTOCOL_MAX, PROTOCOL_MIN, decode_message,
    decode_value, encode_frame, encode_message,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::large::cluster::{CLUSTER, DATACENTER};

const KEEPALIVE: Duration = Duration::from_secs(1);
const REDIAL_AFTER: Duration = Duration::from_secs(2);

pub(super) enum LinkEvent {
    Up { manager: NodeId, outbox: mpsc::Sender<Message> },
    Message { from: NodeId, message: Box<Message> },
    Down { manager: NodeId },
}

#[derive(Clone)]
pub(super) struct Dialer(TlsConnector);

impl Dialer {
    pub(super) fn new(certificates: &Path) -> anyhow::Result<Self> {
        let certificate =
            |name| CertificateDer::from_pem_file(certificates.join(name)).context(name);
        let key =
            PrivateKeyDer::from_pem_file(certificates.join("node.key")).context("node.key")?;
        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca.pem")?)?;

        let config =
            ClientConfig::builder_with_provider(Arc::new(hyperscale_net::crypto_provider()))
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_client_auth_cert(vec![certificate("node.pem")?], key)?;
        Ok(Self(TlsConnector::from(Arc::new(config))))
    }

    /// Connects to a manager again and again, because the benchmark kills some of them.
    pub(super) async fn keep_link(
        self,
        node: NodeId,
        address: SocketAddr,
        events: mpsc::Sender<LinkEvent>,
    ) {
        loop {
            if let Err(error) = self.run_link(node, address, &events).await
                && error.is::<HelloError>()
            {
                println!("# a manager has refused a worker: {error}");
            }
            tokio::time::sleep(REDIAL_AFTER).await;
        }
    }

    async fn run_link(
        &self,
        node: NodeId,
        address: SocketAddr,
        events: &mpsc::Sender<LinkEvent>,
    ) -> anyhow::Result<()> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let name = ServerName::try_from(hyperscale_certs::NODE_DNS_NAME)?;
        let (reader, mut writer) = tokio::io::split(self.0.connect(name, socket).await?);
        let mut frames = Frames { reader, decoder: FrameDecoder::default() };

        write(&mut writer, &encode_frame(&hello(node))?).await?;
        let manager = decode_value::<Hello>(&frames.next().await?)?.node;
        write(&mut writer, &encode_frame(&Ok::<(), HelloError>(()))?).await?;
        decode_value::<Result<(), HelloError>>(&frames.next().await?)??;

        let (outbox, queued) = mpsc::channel(256);
        let report = async |event| events.send(event).await.ok().context("the worker has ended");
        report(LinkEvent::Up { manager, outbox }).await?;

        let receive = async {
            loop {
                let frame = frames.next().await?;
                if !frame.is_empty() {
                    let message = Box::new(decode_message(&frame)?);
                    report(LinkEvent::Message { from: manager, message }).await?;
                }
            }
        };
        let ended: anyhow::Result<()> = tokio::select! {
            ended = receive => ended,
            ended = send_all(writer, queued) => ended,
        };
        report(LinkEvent::Down { manager }).await.and(ended)
    }
}

fn hello(node: NodeId) -> Hello {
    Hello {
        cluster: CLUSTER.to_owned(),
        environment: "default".to_owned(),
        protocol_min: PROTOCOL_MIN,
        protocol_max: PROTOCOL_MAX,
        node,
        role: Role::Worker,
        to: Role::Manager,
        datacenter: DATACENTER.into(),
        incarnation: Incarnation(1),
        address: None,
        ports: Vec::new(),
        process: None,
    }
}

/// Sends the queued messages, or empty frames while there are none.
async fn send_all(
    mut writer: impl AsyncWrite + Unpin,
    mut queued: mpsc::Receiver<Message>,
) -> anyhow::Result<()> {
    loop {
        let frame = match tokio::time::timeout(KEEPALIVE, queued.recv()).await {
            Ok(Some(message)) => encode_message(&message)?,
            Ok(None) => return Ok(()),
            Err(_idle) => vec![0; 4],
        };
        write(&mut writer, &frame).await?;
    }
}

async fn write(writer: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> std::io::Result<()> {
    writer.write_all(frame).await?;
    writer.flush().await
}

struct Frames<R> {
    reader: R,
    decoder: FrameDecoder,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    async fn next(&mut self) -> anyhow::Result<Vec<u8>> {
        loop {
            if let Some(frame) = self.decoder.next_frame()? {
                return Ok(frame);
            }

            let mut bytes = Vec::with_capacity(4_096);
            anyhow::ensure!(self.reader.read_buf(&mut bytes).await? > 0, "the link has ended");
            self.decoder.feed(&bytes);
        }
    }
}
