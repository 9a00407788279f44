//! Counts the items in a message before it is decoded. An empty item has two bytes on the wire,
//! but needs far more memory, so a limit on bytes is not enough.

use std::any::TypeId;

use prost::decode_length_delimiter;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use tonic::Status;

use crate::peer;

/// Well above the number of entries in the fullest frame that a member sends.
const ITEMS_MAX: usize = 1 << 17;
const ITEM_BYTES_MIN: usize = 2;
/// prost refuses messages that are nested more deeply.
const DEPTH_MAX: usize = 100;

/// The numbers of the fields in a `.proto` file that are lists of messages or strings, or lead to one.
struct Shape(&'static [(u32, &'static Shape)]);

const LEAF: Shape = Shape(&[]);
const MEMBERS: Shape = Shape(&[(1, &LEAF)]);
const CONF_CHANGE: Shape = Shape(&[(1, &MEMBERS), (5, &MEMBERS)]);
const ENTRY: Shape = Shape(&[(4, &CONF_CHANGE)]);
const APPEND: Shape = Shape(&[(2, &ENTRY)]);
const MESSAGE: Shape = Shape(&[(8, &APPEND)]);
const REPORT: Shape = Shape(&[(6, &LEAF)]);
const FRAME: Shape = Shape(&[(2, &MESSAGE), (5, &LEAF), (7, &REPORT), (9, &LEAF)]);
const NOTICE: Shape = Shape(&[(6, &MESSAGE)]);
const FORWARD: Shape = Shape(&[(4, &CONF_CHANGE)]);
const JOIN: Shape = Shape(&[(3, &LEAF), (4, &LEAF)]);
const BOOTSTRAP_INFO: Shape = Shape(&[(3, &LEAF)]);
static TXN: Shape = Shape(&[(1, &LEAF), (2, &REQUEST_OP), (3, &REQUEST_OP)]);
static REQUEST_OP: Shape = Shape(&[(4, &TXN)]);

/// The limit that an encoded message exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Excess {
    /// It has too many items.
    Items,
    /// It is nested too deeply.
    Depth,
}

/// Checks that an encoded `TxnRequest` has at most `items_max` compares, operations and nested transactions, and
/// `nested_max` levels of them. The decoder finds a malformed part, and says what is wrong.
#[must_use]
pub fn txn_excess(encoded: &[u8], mut items_max: usize, nested_max: usize) -> Option<Excess> {
    // Each level is an operation and its transaction. The last one has operations too.
    count(encoded, &TXN, &mut items_max, 2 * nested_max + 1).err()?
}

/// Checks an encoded `T` of the peer protocol. Small messages and those of other protocols are not read.
pub(crate) fn check<T: 'static>(encoded: &[u8]) -> Result<(), Status> {
    if encoded.len() <= ITEMS_MAX * ITEM_BYTES_MIN {
        return Ok(());
    }
    let shapes = [
        (TypeId::of::<peer::PeerFrame>(), FRAME),
        (TypeId::of::<peer::PeerNotice>(), NOTICE),
        (TypeId::of::<peer::ForwardRequest>(), FORWARD),
        (TypeId::of::<peer::JoinRequest>(), JOIN),
        (
            TypeId::of::<peer::GetBootstrapInfoRequest>(),
            BOOTSTRAP_INFO,
        ),
    ];
    let Some((_, shape)) = shapes.iter().find(|(id, _)| *id == TypeId::of::<T>()) else {
        return Ok(());
    };
    let mut room = ITEMS_MAX;
    count(encoded, shape, &mut room, DEPTH_MAX).map_err(|_| {
        Status::out_of_range(format!(
            "message is malformed or exceeds the limit of {ITEMS_MAX} items"
        ))
    })
}

/// Subtracts the items from `room`. The error is `None` if they are malformed.
fn count(
    mut encoded: &[u8],
    shape: &Shape,
    room: &mut usize,
    depth: usize,
) -> Result<(), Option<Excess>> {
    while !encoded.is_empty() && !shape.0.is_empty() {
        let (number, wire_type) = decode_key(&mut encoded).or(Err(None))?;
        match shape.0.iter().find(|field| field.0 == number) {
            Some((_, inner)) if wire_type == WireType::LengthDelimited => {
                let length = decode_length_delimiter(&mut encoded).or(Err(None))?;
                let (item, rest) = encoded.split_at_checked(length).ok_or(None)?;
                *room = room.checked_sub(1).ok_or(Excess::Items)?;
                count(
                    item,
                    inner,
                    room,
                    depth.checked_sub(1).ok_or(Excess::Depth)?,
                )?;
                encoded = rest;
            }
            _ => skip_field(wire_type, number, &mut encoded, DecodeContext::default())
                .or(Err(None))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::entry::Payload;
    use crate::peer::{PeerFrame, PeerNotice};

    fn fits<T: prost::Message + 'static>(message: &T) -> bool {
        check::<T>(&message.encode_to_vec()).is_ok()
    }

    fn flood<T: Clone + Default>() -> Vec<T> {
        vec![T::default(); ITEMS_MAX + 1]
    }

    fn append(payload: Option<Payload>, entries: usize) -> Vec<peer::Message> {
        let entries = vec![peer::Entry { id: None, payload }; entries];
        let append = peer::Append {
            entries,
            ..Default::default()
        };
        vec![peer::Message {
            body: Some(peer::message::Body::Append(append)),
            ..Default::default()
        }]
    }

    #[test]
    fn nested_items_count_and_data_does_not() {
        let change = Some(peer::conf_change::Change::Bootstrap(peer::Bootstrap {
            members: flood(),
        }));
        let change = Payload::ConfChange(peer::ConfChange { change });
        let data = Payload::Data(vec![0xff_u8; 16].into());
        for (messages, expected) in [
            (append(Some(data), ITEMS_MAX - 2), true),
            (append(None, ITEMS_MAX), false),
            (append(Some(change), 1), false),
            (flood(), false),
        ] {
            let frame = PeerFrame {
                messages: messages.clone(),
                ..Default::default()
            };
            let notice = PeerNotice {
                messages,
                ..Default::default()
            };
            assert_eq!([fits(&frame), fits(&notice)], [expected; 2]);
        }
    }

    #[test]
    fn items_of_nested_transactions_count() {
        use crate::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};
        let inner = TxnRequest {
            compare: vec![Default::default(); 3],
            failure: vec![Default::default(); 2],
            ..Default::default()
        };
        let request = Some(Request::RequestTxn(inner));
        let outer = prost::Message::encode_to_vec(&TxnRequest {
            success: vec![RequestOp { request }],
            ..Default::default()
        });
        assert_eq!(txn_excess(&outer, 6, 1), Some(Excess::Items));
        assert_eq!(txn_excess(&outer, 7, 0), Some(Excess::Depth));
        assert_eq!(txn_excess(&outer, 7, 1), None);
        assert_eq!(txn_excess(&outer[..outer.len() - 1], 6, 1), None);
    }

    #[test]
    fn the_other_lists_of_a_frame_count() {
        let mut frames: [PeerFrame; 3] = Default::default();
        frames[0].commands = flood();
        frames[1].refusals = flood();
        frames[2].report.get_or_insert_default().links = flood();
        assert_eq!(frames.map(|frame| fits(&frame)), [false; 3]);
    }
}
