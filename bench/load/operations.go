package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// Only a run with such values has the operations whose cost does not depend on the data.
const smallValueBytes = 256

type object = map[string]any

var web = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: manyCallers}}

// operationsOnData are those whose cost depends on the values or on the number of keys. Reads come first, because the
// faster system would read more history after the writes.
func (r *run) operationsOnData() []operation {
	c, ctx, all := r.clients, r.ctx, clientv3.WithRange(keyRangeEnd)
	ranging := func(options ...clientv3.OpOption) func(int, int) error {
		return func(m, _ int) error { return failure(c[m].Get(ctx, keyPrefix, append(options, all)...)) }
	}
	return []operation{
		{"Get", manyCallers, func(m, _ int) error { return failure(get(r, m)) }},
		{"Serializable get", manyCallers, func(m, _ int) error { return failure(serializableGet(r, m)) }},
		{"First 100 keys", manyCallers, ranging(clientv3.WithLimit(100))},
		{"Last key", fewCallers, ranging(clientv3.WithLimit(1), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))},
		{"Count", manyCallers, ranging(clientv3.WithCountOnly())},
		{"All keys", fewCallers, ranging(clientv3.WithKeysOnly())},
		{"All values", 1, ranging()},
		{"Sort by value", 1, ranging(clientv3.WithLimit(10), clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend))},
		{"RangeStream", 1, func(m, _ int) error { return failure(listStream(r, m)) }},
		{"JSON get", manyCallers, func(m, _ int) error { return failure(r.post(m, "kv/range", object{"key": []byte(r.randomKey())})) }},
		{"JSON first 100 keys", fewCallers, func(m, _ int) error {
			return failure(r.post(m, "kv/range", object{"key": []byte(keyPrefix), "range_end": []byte(keyRangeEnd), "limit": 100}))
		}},
		{"Hash", 1, func(m, _ int) error {
			return failure(pb.NewMaintenanceClient(c[m].ActiveConnection()).Hash(ctx, &pb.HashRequest{}))
		}},
		{"HashKV", 1, func(m, _ int) error { return failure(c[m].HashKV(ctx, r.url(m), 0)) }},
		{"Snapshot", 1, func(m, _ int) error {
			snapshot, err := c[m].Snapshot(ctx)
			if err != nil {
				return err
			}
			return cmp.Or(failure(io.Copy(io.Discard, snapshot)), snapshot.Close())
		}},
		{"Defragment", 0, func(m, _ int) error { return failure(c[m].Defragment(ctx, r.url(m))) }},
		r.command("ctl", "get "+keyPrefix+" --prefix"),
		r.command("ctl", "get "+keyPrefix+" --prefix -w json"),
		r.command("ctl", "snapshot save FILE"),
		r.command("utl", "snapshot status FILE"),
		{"Put", manyCallers, func(m, _ int) error { return failure(put(r, m)) }},
		{"Compare and put", manyCallers, func(m, _ int) error { return failure(update(r, m)) }},
		{"JSON put", manyCallers, func(m, _ int) error {
			return failure(r.post(m, "kv/put", object{"key": []byte(r.randomKey()), "value": []byte(r.value(r.valueBytes))}))
		}},
		{"Put and delete", manyCallers, func(m, n int) error {
			return cmp.Or(failure(c[m].Put(ctx, own(n), r.value(r.valueBytes))), failure(c[m].Delete(ctx, own(n))))
		}},
		{"Watch, put and event", manyCallers, func(m, n int) error {
			watcher := clientv3.NewWatcher(c[m])
			events := watcher.Watch(ctx, own(n), clientv3.WithCreatedNotify())
			<-events
			if err := failure(c[m].Put(ctx, own(n), r.value(r.valueBytes))); err != nil {
				return err
			}
			return cmp.Or(expect(len((<-events).Events) == 1, "the event is missing"), watcher.Close())
		}},
		{"Put and compact", 1, func(m, _ int) error { return failure(c[m].Compact(ctx, must(put(r, m)).Revision)) }},
	}
}

func (r *run) otherOperations() []operation {
	c, ctx := r.clients, r.ctx
	var sessions []*concurrency.Session
	for range manyCallers {
		sessions = append(sessions, must(concurrency.NewSession(c[0], concurrency.WithTTL(longTTLSeconds))))
	}
	lease := func(n int) clientv3.LeaseID { return sessions[n%manyCallers].Lease() }
	self := must(c[0].MemberList(ctx)).Members[0]
	// acquire returns the response to a request for a lock or a leadership.
	acquire := func(m, n int, path string) (response object) {
		exitOn(json.Unmarshal(must(r.post(m, path, object{"name": []byte(own(n)), "lease": lease(n)})), &response))
		delete(response, "header")
		return response
	}
	moveLeader := func(from, to int) error {
		return failure(c[from].MoveLeader(ctx, must(c[to].Status(ctx, r.url(to))).Header.MemberId))
	}
	return []operation{
		r.command("ctl", "get "+keyOf(0)),
		r.command("ctl", "put greeting hello"),
		r.command("ctl", "del greeting"),
		r.command("ctl", "member list"),
		{"Keep-alive", manyCallers, func(m, n int) error { return failure(c[m].KeepAliveOnce(ctx, lease(n))) }},
		{"Time to live", manyCallers, func(m, n int) error { return failure(c[m].TimeToLive(ctx, lease(n))) }},
		{"List leases", manyCallers, func(m, _ int) error { return failure(c[m].Leases(ctx)) }},
		{"Grant and revoke", manyCallers, func(m, _ int) error {
			return failure(c[m].Revoke(ctx, must(c[m].Grant(ctx, longTTLSeconds)).ID))
		}},
		{"JSON lock and unlock", manyCallers, func(m, n int) error { return failure(r.post(m, "lock/unlock", acquire(m, n, "lock/lock"))) }},
		{"JSON campaign, proclaim, leader and resign", manyCallers, func(m, n int) error {
			leader := acquire(m, n, "election/campaign")
			return cmp.Or(failure(r.post(m, "election/proclaim", leader)), failure(r.post(m, "election/leader", object{"name": []byte(own(n))})),
				failure(r.post(m, "election/resign", leader)))
		}},
		{"Status", manyCallers, func(m, _ int) error {
			return failure(pb.NewMaintenanceClient(c[m].ActiveConnection()).Status(ctx, &pb.StatusRequest{}))
		}},
		{"List alarms", manyCallers, func(m, _ int) error { return failure(c[m].AlarmList(ctx)) }},
		{"List members", manyCallers, func(m, _ int) error { return failure(c[m].MemberList(ctx)) }},
		{"Update a member", 1, func(m, _ int) error { return failure(c[m].MemberUpdate(ctx, self.ID, self.PeerURLs)) }},
		{"Add and remove a learner", 1, func(m, n int) error {
			// etcd derives the ID from the URL, and refuses that of a removed member.
			url := fmt.Sprintf("http://127.0.%d.%d:1", n>>8&255, n&255)
			return failure(c[m].MemberRemove(ctx, must(c[m].MemberAddAsLearner(ctx, []string{url})).Member.ID))
		}},
		{"Add, grant, read, revoke and delete a role", manyCallers, func(m, n int) error {
			return cmp.Or(failure(c[m].RoleAdd(ctx, own(n))),
				failure(c[m].RoleGrantPermission(ctx, own(n), "a", "b", clientv3.PermissionType(clientv3.PermRead))),
				failure(c[m].RoleGet(ctx, own(n))), failure(c[m].RoleRevokePermission(ctx, own(n), "a", "b")), failure(c[m].RoleDelete(ctx, own(n))))
		}},
		{"Add, read and delete a user", manyCallers, func(m, n int) error {
			return cmp.Or(failure(c[m].UserAddWithOptions(ctx, own(n), "", &clientv3.UserAddOptions{NoPassword: true})),
				failure(c[m].UserGet(ctx, own(n))), failure(c[m].UserDelete(ctx, own(n))))
		}},
		{"List users and roles, and the auth status", manyCallers, func(m, _ int) error {
			return cmp.Or(failure(c[m].UserList(ctx)), failure(c[m].RoleList(ctx)), failure(c[m].AuthStatus(ctx)))
		}},
		{"Add a user, change the password and delete it", fewCallers, func(m, n int) error {
			return cmp.Or(failure(c[m].UserAdd(ctx, own(n), "a")), failure(c[m].UserChangePassword(ctx, own(n), "b")), failure(c[m].UserDelete(ctx, own(n))))
		}},
		{"Move the leadership there and back", 0, func(int, int) error { return cmp.Or(moveLeader(0, 1), moveLeader(1, 0)) }},
	}
}

// operationsWithLogin enables authentication.
func (r *run) operationsWithLogin() []operation {
	c, ctx := r.clients, r.ctx
	const name, password = "root", "secret"
	exitOn(cmp.Or(failure(c[0].UserAdd(ctx, name, password)), failure(c[0].RoleAdd(ctx, name)),
		failure(c[0].UserGrantRole(ctx, name, name)), failure(c[0].AuthEnable(ctx))))
	var users []*clientv3.Client
	for m := range 2 {
		users = append(users, must(clientv3.New(clientv3.Config{Endpoints: []string{r.url(m)}, Username: name, Password: password, Logger: zap.NewNop()})))
	}
	getWithToken := func(m, _ int) error { return failure(users[m].Get(ctx, r.randomKey())) }
	flood := sync.OnceFunc(func() {
		for caller := range manyCallers {
			go func() {
				for {
					_, _ = c[caller%2].Authenticate(ctx, name, strconv.Itoa(caller))
				}
			}()
		}
	})
	return []operation{
		{"Login", fewCallers, func(m, _ int) error { return failure(c[m].Authenticate(ctx, name, password)) }},
		{"Get with a token", manyCallers, getWithToken},
		{"Put with a token", manyCallers, func(m, n int) error { return failure(users[m].Put(ctx, own(n), "")) }},
		{"Get with a token, beside 64 callers with wrong passwords", manyCallers, func(m, n int) error { flood(); return getWithToken(m, n) }},
	}
}

// command runs -ctl or -utl.
func (r *run) command(tool, line string) operation {
	return operation{"`" + line + "`", 0, func(m, _ int) error {
		words := strings.Fields(line)
		if last := &words[len(words)-1]; *last == "FILE" {
			*last = r.snapshotFile
		}
		command := exec.Command(r.utl, words...)
		if tool == "ctl" {
			command = exec.Command(r.ctl, append(words, "--endpoints", r.url(m))...)
		}
		var problem strings.Builder
		command.Stderr = &problem
		err := command.Run()
		return expect(err == nil, problem.String())
	}}
}

// post calls the JSON API.
func (r *run) post(member int, path string, request object) ([]byte, error) {
	answer := must(web.Post(r.url(member)+"/v3/"+path, "application/json", bytes.NewReader(must(json.Marshal(request)))))
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		err = errors.New(string(body))
	}
	return body, cmp.Or(err, answer.Body.Close())
}

func (r *run) url(member int) string { return r.clients[member].Endpoints()[0] }

// own returns a name that only the call with this number uses.
func own(number int) string { return "own-" + strconv.Itoa(number) }
