package nodes

import (
	"errors"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// codec sends bytes that are already encoded, and lets scanners read responses in place. Decoding every event
// would take more CPU time than the store needs to send it.
type codec struct{}

type scanner interface {
	scan(message []byte) error
}

func (codec) Name() string { return "" }

func (codec) Marshal(request any) (mem.BufferSlice, error) {
	if encoded, ok := request.(*[]byte); ok {
		return mem.BufferSlice{mem.SliceBuffer(*encoded)}, nil
	}
	encoded, err := proto.Marshal(request.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
}

func (codec) Unmarshal(parts mem.BufferSlice, response any) error {
	message := parts.MaterializeToBuffer(mem.DefaultBufferPool())
	defer message.Free()
	if s, ok := response.(scanner); ok {
		return s.scan(message.ReadOnlyData())
	}
	return proto.Unmarshal(message.ReadOnlyData(), response.(proto.Message))
}

var errMalformed = errors.New("a response is not valid protobuf")

// fields walks through a message whose fields are numbers and byte strings, as all are in etcd's API.
type fields struct {
	rest   []byte
	number protowire.Number
	value  int64
	bytes  []byte
	err    error
}

func (f *fields) next() bool {
	if len(f.rest) == 0 {
		return false
	}
	number, kind, tagSize := protowire.ConsumeTag(f.rest)
	size := -1
	if tagSize > 0 && kind == protowire.BytesType {
		f.bytes, size = protowire.ConsumeBytes(f.rest[tagSize:])
	} else if tagSize > 0 && kind == protowire.VarintType {
		var value uint64
		value, size = protowire.ConsumeVarint(f.rest[tagSize:])
		f.value = int64(value)
	}
	if size < 0 {
		f.err = errMalformed
		return false
	}
	f.number, f.rest = number, f.rest[tagSize+size:]
	return true
}

// revisionOf returns the revision of a ResponseHeader, or the mod revision of a KeyValue. Both are field 3.
func revisionOf(message []byte) int64 {
	for f := (fields{rest: message}); f.next(); {
		if f.number == 3 {
			return f.value
		}
	}
	return 0
}

type txnResponse struct {
	revision  int64
	succeeded bool
}

func (r *txnResponse) scan(message []byte) error {
	*r = txnResponse{}
	f := fields{rest: message}
	for f.next() {
		switch f.number {
		case 1:
			r.revision = revisionOf(f.bytes)
		case 2:
			r.succeeded = f.value != 0
		}
	}
	return f.err
}

type rangeResponse struct {
	revision, lastModRevision int64
	keys                      int
	lastKey                   []byte
	more                      bool
}

func (r *rangeResponse) scan(message []byte) error {
	*r = rangeResponse{}
	var last []byte
	f := fields{rest: message}
	for f.next() {
		switch f.number {
		case 1:
			r.revision = revisionOf(f.bytes)
		case 2:
			r.keys, last = r.keys+1, f.bytes
		case 3:
			r.more = f.value != 0
		}
	}
	if key := (fields{rest: last}); key.next() {
		r.lastKey, r.lastModRevision = append(r.lastKey, key.bytes...), revisionOf(last)
	}
	return f.err
}

type watchResponse struct {
	revision          int64
	created, canceled bool
	cancelReason      string
	events            []event
}

type event struct {
	revision int64
	// The event changes or deletes an existing key, but has no previous value.
	lacksPrevious bool
}

func (r *watchResponse) scan(message []byte) error {
	*r = watchResponse{events: r.events[:0]}
	f := fields{rest: message}
	for f.next() {
		switch f.number {
		case 1:
			r.revision = revisionOf(f.bytes)
		case 3:
			r.created = f.value != 0
		case 4:
			r.canceled = f.value != 0
		case 6:
			r.cancelReason = string(f.bytes)
		case 11:
			r.events = append(r.events, scanEvent(f.bytes))
		}
	}
	return f.err
}

func scanEvent(message []byte) event {
	var createRevision, modRevision int64
	hasPrevious := false
	for f := (fields{rest: message}); f.next(); {
		hasPrevious = hasPrevious || f.number == 3
		for pair := (fields{rest: f.bytes}); f.number == 2 && modRevision == 0 && pair.next(); {
			switch pair.number {
			case 2:
				createRevision = pair.value
			case 3:
				modRevision = pair.value
			}
		}
	}
	return event{modRevision, !hasPrevious && createRevision != modRevision}
}
