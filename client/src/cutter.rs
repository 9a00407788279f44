//! Cuts the large answers of a watch into fragments while their bytes arrive.
//!
//! etcd can do that too, but it measures a fragment again after each event that it adds. With small events that
//! takes minutes, and goes on after the client has left.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::fields::field_bytes;

/// A flag for compression and a length precede each gRPC message.
const HEAD_BYTES: usize = 5;
const FRAGMENT_BYTES: usize = 64 << 10;
/// The encoded field `WatchResponse.fragment`, if it is true.
const IS_FRAGMENT: &[u8] = &[7 << 3, 1];

/// Rewrites the body of a gRPC answer.
#[derive(Default)]
pub(super) struct Cutter {
    arrived: BytesMut,
    message: Option<Message>,
}

struct Message {
    flag: u8,
    /// Its bytes that aren't passed on yet.
    remaining: usize,
    /// The server has marked it as a fragment, in a part that is passed on already.
    is_fragment: bool,
}

impl Cutter {
    /// Takes the next bytes, and returns any number of whole messages.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Bytes {
        self.arrived.extend_from_slice(bytes);
        let mut out = Vec::new();
        while self.pass_on(&mut out).is_some() {}
        out.into()
    }

    /// Returns `None` if more bytes must arrive first.
    fn pass_on(&mut self, out: &mut Vec<u8>) -> Option<()> {
        let arrived = &mut self.arrived;
        if self.message.is_none() && arrived.len() >= HEAD_BYTES {
            self.message = Some(Message {
                flag: arrived.get_u8(),
                remaining: arrived.get_u32() as usize,
                is_fragment: false,
            });
        }
        let message = self.message.as_mut()?;
        let end = message.next_cut(arrived)?;
        message.remaining -= end;
        let mark = if message.remaining > 0 || message.is_fragment {
            IS_FRAGMENT
        } else {
            &[]
        };
        out.put_u8(message.flag);
        out.put_u32((end + mark.len()) as u32);
        out.put(arrived.split_to(end));
        out.put(mark);
        self.message.take_if(|it| it.remaining == 0);
        Some(())
    }
}

impl Message {
    fn next_cut(&mut self, arrived: &[u8]) -> Option<usize> {
        if arrived.len() >= self.remaining {
            return Some(self.remaining);
        }
        let mut end = 0;
        while arrived.len() >= FRAGMENT_BYTES {
            match field_bytes(&arrived[end..]) {
                Ok(Some(bytes)) => {
                    self.is_fragment |= arrived[end..].starts_with(IS_FRAGMENT);
                    end += bytes;
                }
                Ok(None) => break,
                // The decoder reports it.
                Err(_) => return Some(arrived.len()),
            }
        }
        (end > 0).then_some(end)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use raftery_proto::etcdserverpb::WatchResponse;
    use raftery_proto::mvccpb::{Event, KeyValue};

    use super::*;

    #[test]
    fn fragments_have_all_events_and_end_where_the_answers_do() {
        let event = |bytes: usize| Event {
            kv: Some(KeyValue {
                value: vec![7; bytes].into(),
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        let (mut body, mut sent) = (Vec::new(), Vec::new());
        for (count, fragment) in [(0, false), (900, true), (800, false), (1, false)] {
            let events = (0..count).map(event).collect();
            let answer = WatchResponse {
                events,
                fragment,
                ..WatchResponse::default()
            };
            body.put_u8(0);
            body.put_u32(answer.encoded_len() as u32);
            answer.encode(&mut body).unwrap();
            sent.extend(answer.events);
        }
        for step in [1, 7, 16 << 10] {
            let (mut cutter, mut events, mut ends) = (Cutter::default(), Vec::new(), Vec::new());
            for mut out in body.chunks(step).map(|bytes| cutter.push(bytes)) {
                while out.try_get_u8() == Ok(0) {
                    let bytes = out.get_u32() as usize;
                    assert!(bytes < 2 * FRAGMENT_BYTES);
                    let answer = WatchResponse::decode(out.split_to(bytes)).unwrap();
                    events.extend(answer.events);
                    ends.extend((!answer.fragment).then_some(events.len()));
                }
            }
            assert!(events == sent);
            assert_eq!(ends, [0, 1_700, 1_701]);
        }
    }
}
