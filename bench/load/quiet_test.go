package main

import (
	"errors"
	"testing"
	"time"
)

func TestAFailedQuietCallCountsAsItsDeadline(t *testing.T) {
	q := &quietLoad{}
	q.record(&q.puts, time.Millisecond, errors.New("refused"))
	q.record(&q.puts, time.Millisecond, nil)
	q.record(&q.gets, time.Second, nil)
	want := quietOutcome{PutP99Seconds: quietTimeout.Seconds(), GetP99Seconds: 1, FailedCalls: 1}
	if got := *q.figures(); got != want {
		t.Errorf("%+v", got)
	}
}
