package nodes

import (
	"math"
	"math/bits"
	"time"
)

// A histogram counts durations with an error below 2 %.
type histogram struct {
	buckets [64 << precisionBits]int64
	count   int64
	max     time.Duration
}

const precisionBits = 6

func (h *histogram) add(duration time.Duration) {
	micros := uint64(max(duration.Microseconds(), 0))
	shift := max(bits.Len64(micros)-precisionBits-1, 0)
	h.buckets[shift<<precisionBits+int(micros>>shift)]++
	h.count++
	h.max = max(h.max, duration)
}

// quantile returns the upper end of the bucket, so that it never flatters.
func (h *histogram) quantile(share float64) time.Duration {
	rest := int64(math.Ceil(share * float64(h.count)))
	for bucket, count := range h.buckets {
		if rest -= count; rest <= 0 {
			shift := max(bucket>>precisionBits-1, 0)
			return min(time.Duration((bucket-shift<<precisionBits+1)<<shift)*time.Microsecond, h.max)
		}
	}
	return h.max
}
