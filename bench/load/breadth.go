package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	manyCallers = 64
	// Requests that take all keys, or the time of bcrypt, have fewer callers.
	fewCallers = 8
)

// An operation gives a row of the table for breadth with one caller and another with `callers`, at the leader and at a
// follower. With 0 callers, it has a single row: one caller at a follower.
type operation struct {
	name    string
	callers int
	// A member is 0 for the leader, and 1 for a follower. No two calls have the same number.
	call func(member, number int) error
}

type row struct {
	Name   string  `json:"name"`
	Micros float64 `json:"micros"`
}

// breadth times each operation for -measured. The first of the endpoints must be the leader.
func breadth(r *run) error {
	if err := fill(r); err != nil {
		return err
	}
	groups := []func() []operation{r.operationsOnData}
	if r.valueBytes <= smallValueBytes {
		groups = append(groups, r.otherOperations, r.operationsWithLogin)
	}
	var numbers atomic.Int64
	for _, group := range groups {
		for _, o := range group() {
			for member, role := range []string{"leader", "follower"} {
				for _, callers := range slices.Compact([]int{1, max(o.callers, 1)}) {
					if o.callers == 0 && member == 0 {
						continue
					}
					name := fmt.Sprintf("%s; %d at the %s", o.name, callers, role)
					each, err := timeCalls(callers, r.measured, func() error { return o.call(member, int(numbers.Add(1))) })
					if err != nil {
						return fmt.Errorf("%s: %w", name, err)
					}
					r.rows = append(r.rows, row{name, each.Seconds() * 1e6})
				}
			}
		}
	}
	return nil
}

// timeCalls divides the time by the number of calls. Each caller finishes at least one.
func timeCalls(callers int, duration time.Duration, call func() error) (time.Duration, error) {
	var running sync.WaitGroup
	var calls atomic.Int64
	failures, began := make([]error, callers), time.Now()
	for caller := range callers {
		running.Go(func() {
			for isFirst := true; isFirst || failures[caller] == nil && time.Since(began) < duration; isFirst = false {
				failures[caller] = call()
				calls.Add(1)
			}
		})
	}
	running.Wait()
	return time.Since(began) / time.Duration(calls.Load()), cmp.Or(failures...)
}

// failure drops the response.
func failure[T any](_ T, err error) error { return err }

// must ends the program if a preparation has failed.
func must[T any](response T, err error) T {
	exitOn(err)
	return response
}

func expect(holds bool, problem string) error {
	if !holds {
		return errors.New(problem)
	}
	return nil
}
