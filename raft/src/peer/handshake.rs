//! Handshake at the start of a stream: caller, target, purpose, protocol version, and the state of both members' data.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{
    frame::{self, Agreed, Frame, Frames},
    stream::{Connection, GREETING, Purpose, broken},
};
use crate::{
    cluster::bootstrap::DataStatus,
    codec::{self, Body, put_str, put_u64},
};

/// Oldest supported version of the protocol between members. In version 1 log records have at most [`codec::VERSION`]
/// 2. Later record versions must not be sent on such a stream.
const OLDEST: u8 = 1;
/// Newest supported version. Version 2 added receipts for long frames, which can then exceed 256 MiB. Version 3 added
/// both for streams of calls, and a deadline for forwarded commands. Version 4 added the digest of the entry before
/// the first append of a stream. Version 5 added the calls for repairs.
const NEWEST: u8 = 5;

const HELLO: u8 = 1;
const WELCOME: u8 = 2;
const REFUSED: u8 = 3;

/// Header of a stream. A cluster or member ID of 0 means unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handshake {
    pub(crate) cluster: u64,
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) purpose: Purpose,
}

/// Response to a handshake.
pub(crate) struct Answer {
    /// The stream, or why it was refused.
    pub(crate) outcome: Result<Frames<Box<dyn Connection>>, String>,
    /// State of the other member's data; `None` from older builds.
    pub(crate) data_status: Option<DataStatus>,
}

/// Starts the handshake and returns the response. `data_status` is `None` if the caller is not a member.
pub(crate) async fn call(
    mut stream: Box<dyn Connection>,
    handshake: Handshake,
    data_status: Option<DataStatus>,
) -> io::Result<Answer> {
    let mut body = vec![OLDEST, NEWEST, handshake.purpose as u8];
    put_u64(&mut body, handshake.cluster);
    put_u64(&mut body, handshake.from);
    put_u64(&mut body, handshake.to);
    // Older builds ignore this part.
    data_status.iter().for_each(|data_status| data_status.encode(&mut body));
    stream.write_all(GREETING).await?;
    frame::write(&mut stream, Frame::with(HELLO, &body)).await?;
    let mut frames = Frames::new(stream);
    let (kind, body) = frames.next().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let mut body = Body::of(body);
    match kind {
        WELCOME => {
            let version = body.u8().map_err(broken)?;
            frames.agree(Agreed { version, caller: handshake.from });
            if !(OLDEST..=NEWEST).contains(&version) {
                return Err(broken(format!("version {version} was agreed on, which this build does not speak")));
            }
            let data_status = DataStatus::decode(&mut body).map_err(broken)?;
            Ok(Answer { outcome: Ok(frames), data_status })
        }
        REFUSED => {
            let why = body.string().map_err(broken)?;
            let data_status = DataStatus::decode(&mut body).map_err(broken)?;
            Ok(Answer { outcome: Err(why), data_status })
        }
        other => Err(broken(format!("an answer of kind {other} to a greeting"))),
    }
}

/// Checks the data of other members.
pub(crate) trait DataCheck {
    /// State of this member's data, for `other`.
    fn data_status(&self, other: u64) -> DataStatus;

    /// Why this member must not communicate with `other`; `None` if it may.
    fn conflict(&self, other: u64, mine: DataStatus, others: Option<DataStatus>) -> Option<String>;
}

/// Answers a handshake: accepts or refuses the caller. The greeting bytes must have been read.
pub(crate) async fn answer<S>(
    frames: &mut Frames<S>,
    (member, cluster): (u64, u64),
    data_check: &impl DataCheck,
) -> io::Result<Handshake>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (kind, body) = frames.next().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    if kind != HELLO {
        return Err(broken(format!("a stream begins with kind {kind}")));
    }
    let (oldest, newest, handshake, others) = read(body).map_err(broken)?;
    // A caller that only asks for the members has no data.
    let data_status = (handshake.purpose != Purpose::Ask).then(|| data_check.data_status(handshake.from));
    let refusal = if oldest > NEWEST || newest < OLDEST {
        Some(format!(
            "versions {oldest} to {newest} of the members' protocol are not spoken here, {OLDEST} to {NEWEST} are"
        ))
    } else if handshake.purpose != Purpose::Ask && handshake.cluster != cluster {
        Some(format!("cluster ID mismatch: {:x} is asked for, this is a member of {cluster:x}", handshake.cluster))
    } else if handshake.purpose != Purpose::Ask && handshake.to != member {
        Some(format!("member {:x} is asked for, this is member {member:x}", handshake.to))
    } else {
        data_status.and_then(|mine| data_check.conflict(handshake.from, mine, others))
    };
    frames.agree(Agreed { version: newest.min(NEWEST), caller: handshake.from });
    match refusal {
        None => {
            let mut body = vec![newest.min(NEWEST)];
            data_status.iter().for_each(|data_status| data_status.encode(&mut body));
            frame::write(frames.stream(), Frame::with(WELCOME, &body)).await?;
            Ok(handshake)
        }
        Some(why) => {
            let mut body = Vec::new();
            put_str(&mut body, &why);
            data_status.iter().for_each(|data_status| data_status.encode(&mut body));
            frame::write(frames.stream(), Frame::with(REFUSED, &body)).await?;
            Err(io::Error::new(io::ErrorKind::ConnectionRefused, why))
        }
    }
}

fn read(body: bytes::Bytes) -> Result<(u8, u8, Handshake, Option<DataStatus>), String> {
    let mut body = Body::of(body);
    let oldest = body.u8()?;
    let newest = body.u8()?;
    let purpose = body.u8()?;
    let purpose = Purpose::of(purpose).ok_or_else(|| format!("unknown purpose {purpose}"))?;
    let handshake = Handshake { purpose, cluster: body.u64()?, from: body.u64()?, to: body.u64()? };
    Ok((oldest, newest, handshake, DataStatus::decode(&mut body)?))
}

/// Reads the greeting bytes of a stream.
pub(crate) async fn greeting<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<()> {
    let mut greeting = [0; GREETING.len()];
    stream.read_exact(&mut greeting).await?;
    if greeting == *GREETING { Ok(()) } else { Err(broken("it does not begin as a member's stream does")) }
}

const _: () = assert!(codec::VERSION == 2, "a new version of records needs a new version of the protocol");

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports this state, and refuses members that know this one.
    struct Strict(DataStatus);

    impl DataCheck for Strict {
        fn data_status(&self, _: u64) -> DataStatus {
            self.0
        }

        fn conflict(&self, other: u64, mine: DataStatus, others: Option<DataStatus>) -> Option<String> {
            let conflict = mine.conflict(others?)?;
            Some(format!("{other}: {conflict:?}"))
        }
    }

    async fn meet(
        handshake: Handshake,
        mine: Option<DataStatus>,
        others: DataStatus,
    ) -> (io::Result<Handshake>, io::Result<Answer>) {
        let (near, mut far) = tokio::io::duplex(1 << 10);
        let answered = async move {
            greeting(&mut far).await?;
            answer(&mut Frames::new(far), (2, 9), &Strict(others)).await
        };
        tokio::join!(answered, call(Box::new(near), handshake, mine))
    }

    #[tokio::test]
    async fn only_members_of_the_cluster_are_welcome() {
        let handshake = Handshake { cluster: 9, from: 1, to: 2, purpose: Purpose::Appends };
        let blank = DataStatus::default();
        let (answered, called) = meet(handshake, Some(blank), blank).await;
        assert_eq!(answered.unwrap(), handshake);
        let called = called.unwrap();
        assert!(called.outcome.is_ok() && called.data_status == Some(blank));
        let asking = Handshake { cluster: 0, from: 0, to: 0, purpose: Purpose::Ask };
        let (answered, called) = meet(asking, None, blank).await;
        assert_eq!((answered.unwrap(), called.unwrap().data_status), (asking, None));
        for (wrong, why) in [
            (Handshake { cluster: 8, ..handshake }, "cluster ID mismatch"),
            (Handshake { to: 3, ..handshake }, "member 3 is asked for"),
        ] {
            let (answered, called) = meet(wrong, Some(blank), blank).await;
            let called = called.unwrap().outcome.err().unwrap();
            assert!(called.contains(why) && answered.unwrap_err().to_string() == called, "{called}");
        }
    }

    #[tokio::test]
    async fn both_ends_hear_of_the_others_data_also_where_it_is_refused() {
        let handshake = Handshake { cluster: 9, from: 1, to: 2, purpose: Purpose::Calls };
        let new = DataStatus { is_new: true, ..DataStatus::default() };
        let knows = DataStatus { knows_other: true, ..DataStatus::default() };
        let (answered, called) = meet(handshake, Some(new), knows).await;
        assert_eq!(answered.unwrap_err().to_string(), "1: OtherReplaced");
        let called = called.unwrap();
        assert_eq!((called.outcome.err().as_deref(), called.data_status), (Some("1: OtherReplaced"), Some(knows)));
        // A build without this part of the handshake.
        assert_eq!(meet(handshake, None, knows).await.0.unwrap(), handshake);
    }
}
