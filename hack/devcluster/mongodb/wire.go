package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// The BSON types that JSON needs.
const (
	typeDouble   = 0x01
	typeString   = 0x02
	typeDocument = 0x03
	typeArray    = 0x04
	typeBoolean  = 0x08
	typeNull     = 0x0a
)

// message frames a command as OP_MSG with one section.
func message(body []byte) []byte {
	m := binary.LittleEndian.AppendUint32(nil, uint32(16+4+1+len(body)))
	m = binary.LittleEndian.AppendUint32(m, 1) // request ID
	m = binary.LittleEndian.AppendUint32(m, 0) // in reply to
	m = binary.LittleEndian.AppendUint32(m, 2013)
	m = binary.LittleEndian.AppendUint32(m, 0) // flags
	return append(append(m, 0), body...)
}

func readReply(r io.Reader) (string, error) {
	size := make([]byte, 4)
	if _, err := io.ReadFull(r, size); err != nil {
		return "", err
	}
	n := binary.LittleEndian.Uint32(size)
	if n < 21 || n > 1<<20 {
		return "", fmt.Errorf("reply of %d bytes", n)
	}
	rest := make([]byte, n-4)
	_, err := io.ReadFull(r, rest)
	return string(rest), err
}

func document(elements ...[]byte) []byte {
	body := bytes.Join(elements, nil)
	d := binary.LittleEndian.AppendUint32(nil, uint32(4+len(body)+1))
	return append(append(d, body...), 0)
}

func element(kind byte, key string, value []byte) []byte {
	e := append([]byte{kind}, key...)
	return append(append(e, 0), value...)
}

func text(key, value string) []byte {
	size := binary.LittleEndian.AppendUint32(nil, uint32(len(value)+1))
	return element(typeString, key, append(append(size, value...), 0))
}

func number(key string, value float64) []byte {
	return element(typeDouble, key, binary.LittleEndian.AppendUint64(nil, math.Float64bits(value)))
}
