package nodes

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// A write is one of kube-apiserver's transactions. It puts or deletes a key if its mod revision is the expected one.
type write struct {
	key      []byte
	expected int64
	// Without a value, the write is a delete.
	value *template
	id    identity
	lease int64
}

// appendTo encodes the TxnRequest. All but a creation read the key if the comparison fails.
func (w *write) appendTo(buffer []byte, now time.Time) []byte {
	const compare, success, failure, get, remove, targetMod = 1, 2, 3, 1, 3, 2
	keySize := bytesFieldSize(len(w.key))
	buffer = appendLength(buffer, compare, 2+keySize+1+protowire.SizeVarint(uint64(w.expected)))
	buffer = appendNumber(appendBytes(appendNumber(buffer, 2, targetMod), 3, w.key), 6, w.expected)
	keyRequest := func(branch, kind protowire.Number) []byte {
		return appendBytes(appendLength(appendLength(buffer, branch, bytesFieldSize(keySize)), kind, keySize), 1, w.key)
	}
	if w.value == nil {
		buffer = keyRequest(success, remove)
	} else {
		buffer = w.appendPut(buffer, now)
	}
	if w.expected != 0 {
		buffer = keyRequest(failure, get)
	}
	return buffer
}

// appendPut adds the put to the success branch of a TxnRequest.
func (w *write) appendPut(buffer []byte, now time.Time) []byte {
	const success, put = 2, 2
	size := bytesFieldSize(len(w.key)) + bytesFieldSize(len(w.value.bytes))
	if w.lease != 0 {
		size += 1 + protowire.SizeVarint(uint64(w.lease))
	}
	buffer = appendLength(appendLength(buffer, success, bytesFieldSize(size)), put, size)
	buffer = w.value.appendTo(appendLength(appendBytes(buffer, 1, w.key), 2, len(w.value.bytes)), w.id, now)
	if w.lease != 0 {
		buffer = appendNumber(buffer, 3, w.lease)
	}
	return buffer
}

func bytesFieldSize(length int) int {
	return 1 + protowire.SizeBytes(length)
}

func appendLength(buffer []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(buffer, field, protowire.BytesType), uint64(length))
}

func appendBytes(buffer []byte, field protowire.Number, value []byte) []byte {
	return append(appendLength(buffer, field, len(value)), value...)
}

func appendNumber(buffer []byte, field protowire.Number, value int64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(buffer, field, protowire.VarintType), uint64(value))
}
