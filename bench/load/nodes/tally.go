package nodes

import (
	"cmp"
	"sync"
	"time"
)

// recentWrites is the number of revisions whose times of acknowledgement are kept. It covers more than a minute.
const recentWrites = 1 << 20

// aftermath is the time after a compaction whose writes are also counted apart.
const aftermath = 30 * time.Second

// A tally collects the measurements. All times count from the end of the warm-up.
type tally struct {
	limits limits

	mutex                          sync.Mutex
	writes, lags, lateness         histogram
	afterCompaction, atOtherTimes  histogram
	aftermathEnd                   time.Duration
	intervalWrites, intervalLags   histogram
	acknowledged                   [recentWrites]acknowledgement
	lastResponse                   [apiServers]time.Duration
	longestPause, list             time.Duration
	slowWrites, retries            int64
	failed, cancelled, wrongEvents int64
	compactions                    int
	firstError                     string
}

// limits are those of a sustained load.
type limits struct {
	writeP99, watchLag time.Duration
}

type acknowledgement struct {
	revision int64
	at       time.Duration
}

// noteWrite counts the latency from when the write was due. A pause is a time in which an API server waits for
// writes, and none succeeds.
func (t *tally) noteWrite(server int, revision int64, due, now time.Duration) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.acknowledged[revision%recentWrites] = acknowledgement{revision, now}
	if due >= 0 {
		t.writes.add(now - due)
		t.intervalWrites.add(now - due)
		if due < t.aftermathEnd {
			t.afterCompaction.add(now - due)
		} else {
			t.atOtherTimes.add(now - due)
		}
		t.longestPause = max(t.longestPause, now-max(due, t.lastResponse[server]))
		if now-due >= t.limits.writeP99 {
			t.slowWrites++
		}
	}
	t.lastResponse[server] = now
}

// noteEvents counts the lag from the response to the write. An event that arrives before the response has none.
func (t *tally) noteEvents(events []event, now time.Duration) {
	if now < 0 {
		return
	}
	t.mutex.Lock()
	defer t.mutex.Unlock()
	for _, event := range events {
		var lag time.Duration
		if write := t.acknowledged[event.revision%recentWrites]; write.revision >= event.revision {
			lag = now - write.at
		}
		t.lags.add(lag)
		t.intervalLags.add(lag)
	}
}

// update changes the tally under its lock.
func (t *tally) update(change func()) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	change()
}

// noteProblem increments one of the tally's counters.
func (t *tally) noteProblem(counter *int64, err error) {
	t.update(func() { *counter, t.firstError = *counter+1, cmp.Or(t.firstError, err.Error()) })
}

func (t *tally) firstProblem() string {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return t.firstError
}

// hasFailed reports whether the run cannot be sustained any more, however the rest of its writes fare.
func (t *tally) hasFailed(plannedWrites float64) bool {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return t.failed+t.cancelled+t.wrongEvents > 0 || float64(t.slowWrites) > plannedWrites/100 || t.lags.max >= t.limits.watchLag
}

type progress struct {
	Seconds     float64 `json:"seconds"`
	Writes      int64   `json:"writes"`
	WriteP99    float64 `json:"write_p99_ms"`
	WatchLagMax float64 `json:"watch_lag_max_ms"`
}

// endInterval returns the figures since its last call.
func (t *tally) endInterval(now time.Duration) progress {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	p := progress{now.Seconds(), t.intervalWrites.count, millis(t.intervalWrites.quantile(0.99)), millis(t.intervalLags.max)}
	t.intervalWrites, t.intervalLags = histogram{}, histogram{}
	return p
}

type outcome struct {
	Seconds          float64 `json:"seconds"`
	Writes           int64   `json:"writes"`
	WriteP50         float64 `json:"write_p50_ms"`
	WriteP99         float64 `json:"write_p99_ms"`
	WriteMax         float64 `json:"write_max_ms"`
	CompactionP99    float64 `json:"write_p99_after_compaction_ms"`
	OtherP99         float64 `json:"write_p99_at_other_times_ms"`
	Events           int64   `json:"events"`
	WatchLagP99      float64 `json:"watch_lag_p99_ms"`
	WatchLagMax      float64 `json:"watch_lag_max_ms"`
	LongestPause     float64 `json:"longest_pause_ms"`
	List             float64 `json:"list_ms"`
	LatenessP99      float64 `json:"lateness_p99_ms"`
	Compactions      int     `json:"compactions"`
	Retries          int64   `json:"retries"`
	FailedRequests   int64   `json:"failed_requests"`
	CancelledWatches int64   `json:"cancelled_watches"`
	WrongEvents      int64   `json:"wrong_events"`
	FirstError       string  `json:"first_error"`
	GaveUp           bool    `json:"gave_up"`
}

func (t *tally) outcome(ran time.Duration, gaveUp bool) outcome {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return outcome{
		Seconds: ran.Seconds(), GaveUp: gaveUp, Writes: t.writes.count, Events: t.lags.count,
		WriteP50: millis(t.writes.quantile(0.5)), WriteP99: millis(t.writes.quantile(0.99)), WriteMax: millis(t.writes.max),
		CompactionP99: millis(t.afterCompaction.quantile(0.99)), OtherP99: millis(t.atOtherTimes.quantile(0.99)),
		WatchLagP99: millis(t.lags.quantile(0.99)), WatchLagMax: millis(t.lags.max),
		LongestPause: millis(t.longestPause), List: millis(t.list), LatenessP99: millis(t.lateness.quantile(0.99)),
		Compactions: t.compactions, Retries: t.retries, FailedRequests: t.failed, CancelledWatches: t.cancelled,
		WrongEvents: t.wrongEvents, FirstError: t.firstError,
	}
}

func millis(duration time.Duration) float64 {
	return float64(duration.Microseconds()) / 1000
}
