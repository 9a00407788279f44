package nodes

import (
	"bytes"
	"hash/crc32"
	"regexp"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// An identity decides about the parts that distinguish an object from others of its kind.
type identity struct {
	object, node, app uint64
}

// A template is a recorded key or value, and the places in which objects differ.
type template struct {
	bytes  []byte
	places []place
}

type place struct {
	start, end int
	fill       filler
}

// A filler overwrites a part of an object. The part keeps its length, so that the object stays valid protobuf.
type filler func(part []byte, id identity, now time.Time)

const (
	timeBytes = 5
	// A recorded time that is this much older than the object is one that updates don't change.
	oldTime = time.Hour
	// Objects are created within this period before the recording.
	agesSeconds = 30 * 24 * 3600
)

var (
	uuids = regexp.MustCompile(`[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	// The first group of each expression is the part that varies.
	variableParts = []struct {
		pattern *regexp.Regexp
		fill    filler
	}{
		{regexp.MustCompile(`-(n{8})`), func(part []byte, id identity, _ time.Time) { unique(part, id.node, hexDigits, 4) }},
		{regexp.MustCompile(`-(p{5})`), func(part []byte, id identity, _ time.Time) { unique(part, id.object, nameDigits, 5) }},
		{regexp.MustCompile(`-(a{10})`), func(part []byte, id identity, _ time.Time) { unique(part, id.app, nameDigits, 5) }},
		{regexp.MustCompile(`-(t{3})\b`), func(part []byte, id identity, _ time.Time) { unique(part, id.app, hexDigits, 4) }},
		{regexp.MustCompile(`\.(e{16})`), func(part []byte, _ identity, now time.Time) { digits(part, uint64(now.UnixNano()), hexDigits, 4) }},
		{regexp.MustCompile(`10\.(111\.111\.111)`), func(part []byte, id identity, _ time.Time) { address(part, id.node) }},
		{regexp.MustCompile(`10\.(222\.222\.222)`), func(part []byte, id identity, _ time.Time) { address(part, ^id.object) }},
		{regexp.MustCompile(`containerd://([0-9a-f]{64})`), func(part []byte, id identity, _ time.Time) { randomHex(part, id.object) }},
		{regexp.MustCompile(`\n ([0-9a-f]{32})\x12`), func(part []byte, id identity, _ time.Time) { randomHex(part, id.object) }},
		{regexp.MustCompile(`a{10}@sha256:([0-9a-f]{64})`), func(part []byte, id identity, _ time.Time) { randomHex(part, ^id.app) }},
	}
)

func newTemplate(recorded []byte) *template {
	t := &template{bytes: recorded}
	for _, part := range variableParts {
		for _, match := range part.pattern.FindAllSubmatchIndex(recorded, -1) {
			t.places = append(t.places, place{match[2], match[3], part.fill})
		}
	}
	for _, match := range uuids.FindAllIndex(recorded, -1) {
		uid := recorded[match[0]:match[1]]
		salt, isOwner := uint64(crc32.ChecksumIEEE(uid))<<32, string(uid) == RecordedOwnerUID
		t.places = append(t.places, place{match[0], match[1], func(part []byte, id identity, _ time.Time) {
			if isOwner {
				id.object = id.app
			}
			randomHex(part, salt^id.object)
			part[8], part[13], part[14], part[18], part[23] = '-', '-', '4', '-', '-'
		}})
	}
	t.findTimes()
	return t
}

// findTimes looks for messages of seconds and nanoseconds. The first is the object's creation time.
func (t *template) findTimes() {
	var created uint64
	for at := range max(len(t.bytes)-14, 0) {
		length, start := t.bytes[at], at+2
		seconds, size := protowire.ConsumeVarint(t.bytes[start:])
		if length != 8 && length != 12 || t.bytes[at+1] != 1<<3 || size != timeBytes || t.bytes[start+timeBytes] != 2<<3 {
			continue
		}
		fill := func(part []byte, _ identity, now time.Time) { fixedVarint(part, uint64(now.Unix())) }
		if created == 0 || seconds+uint64(oldTime.Seconds()) < created {
			fill = func(part []byte, id identity, _ time.Time) { fixedVarint(part, seconds-mix(id.object)%agesSeconds) }
		}
		created = max(created, seconds)
		t.places = append(t.places, place{start, start + timeBytes, fill})
		if start += timeBytes + 1; length == 12 {
			t.places = append(t.places, place{start, start + timeBytes, func(part []byte, _ identity, now time.Time) {
				fixedVarint(part, uint64(now.Nanosecond()/1000*1000))
			}})
		}
	}
}

func (t *template) appendTo(buffer []byte, id identity, now time.Time) []byte {
	buffer = append(buffer, t.bytes...)
	object := buffer[len(buffer)-len(t.bytes):]
	for _, place := range t.places {
		place.fill(object[place.start:place.end], id, now)
	}
	return buffer
}

func (t *template) hasPrefix(prefix string) bool {
	return bytes.HasPrefix(t.bytes, []byte(prefix))
}

const hexDigits, nameDigits = "0123456789abcdef", "bcdfghjklmnpqrstvwxyz0123456789a"

// unique writes a name that looks random. Numbers that fit into the part get different names.
func unique(part []byte, number uint64, alphabet string, digitBits int) {
	digits(part, number*0x9e3779b97f4a7c15, alphabet, digitBits)
}

func digits(part []byte, number uint64, alphabet string, digitBits int) {
	for at := len(part) - 1; at >= 0; at-- {
		part[at] = alphabet[number&(1<<digitBits-1)]
		number >>= digitBits
	}
}

func randomHex(part []byte, seed uint64) {
	for at := 0; at < len(part); at += 16 {
		seed = mix(seed)
		digits(part[at:min(at+16, len(part))], seed, hexDigits, 4)
	}
}

// address varies three bytes of an IP address between 100 and 199.
func address(part []byte, seed uint64) {
	seed = mix(seed)
	for at := 0; at < len(part); at += 4 {
		part[at], part[at+1], part[at+2] = '1', '0'+byte(seed%10), '0'+byte(seed/10%10)
		seed /= 100
	}
}

func fixedVarint(part []byte, number uint64) {
	for at := range part {
		part[at] = byte(number) | 0x80
		number >>= 7
	}
	part[len(part)-1] &= 0x7f
}

// mix is SplitMix64.
func mix(number uint64) uint64 {
	number += 0x9e3779b97f4a7c15
	number = (number ^ number>>30) * 0xbf58476d1ce4e5b9
	number = (number ^ number>>27) * 0x94d049bb133111eb
	return number ^ number>>31
}
