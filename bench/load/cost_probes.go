package main

import (
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

const (
	kvService          = "/etcdserverpb.KV/"
	watchMethod        = "/etcdserverpb.Watch/Watch"
	leaseService       = "/etcdserverpb.Lease/"
	clusterService     = "/etcdserverpb.Cluster/"
	maintenanceService = "/etcdserverpb.Maintenance/"
	authService        = "/etcdserverpb.Auth/"
	lockService        = "/v3lockpb.Lock/"
	electionService    = "/v3electionpb.Election/"
	importService      = "/raftery.imports.v1.Import/"
	insightService     = "/raftery.insight.v1.Insight/"
	quotasService      = "/raftery.quotas.v1.Quotas/"
	recoveryService    = "/raftery.recovery.v1.Recovery/"
	healthService      = "/grpc.health.v1.Health/"

	asked = "asked for"
)

// A cycle is a sequence of probes that can be repeated.
type cycle struct {
	needsRoot bool
	probes    []probe
}

// cycles covers every method of the client port. Those that disturb what a dimension has added come last.
func (p *prober) cycles() []cycle {
	stored := askedFor("keys", "tombstones", "revisions", "leases", "roles")
	compact, move := &pb.CompactionRequest{Revision: 2}, &pb.MoveLeaderRequest{}
	return []cycle{
		{false, keyProbes()},
		{false, p.leaseProbes()},
		{true, statusProbes()},
		{true, authProbes()},
		{true, []probe{
			{method: quotasService + "Set", variant: "for a prefix without keys", request: fields("probe", "unused/", int64(0), int64(1))},
			{method: quotasService + "List", request: fields()},
			{method: quotasService + "Delete", request: fields("probe")},
		}},
		{true, []probe{
			{method: "/raftery.upgrade.v1.Upgrade/Finalize", variant: "without a trial", request: fields()},
			{method: maintenanceService + "Hash", request: fields(), grows: stored},
			{method: maintenanceService + "HashKV", request: fields(), grows: stored},
			{method: maintenanceService + "Snapshot", request: fields(), grows: stored},
		}},
		{true, p.memberProbes()},
		{true, []probe{{method: kvService + "Compact", variant: "by one revision", request: compact, prepare: func() error {
			compact.Revision++
			return nil
		}}}},
		{true, []probe{{method: maintenanceService + "MoveLeader", request: move, prepare: func() error {
			err := p.findLeader()
			move.TargetID = p.followerID
			return err
		}}}},
		// The first round ends all watchers, because their token becomes invalid.
		{true, []probe{
			{method: authService + "AuthDisable", request: fields(), prepare: p.logIn, grows: authChange},
			{method: authService + "AuthEnable", request: fields(), grows: authChange},
		}},
	}
}

func askedFor(dimensions ...string) map[string]string {
	reasons := map[string]string{}
	for _, dimension := range dimensions {
		reasons[dimension] = asked
	}
	return reasons
}

var authChange = map[string]string{"roles": "known: copies the table of roles"}

func keyProbes() []probe {
	key, prefix, end := []byte(numbered(storedPrefix, 0)), []byte(dataPrefix), []byte(dataEnd)
	put, page := &pb.PutRequest{Key: key}, &pb.RangeRequest{Key: prefix, RangeEnd: end, Limit: 5}
	oldPage, written := proto.CloneOf(page), &pb.PutResponse{}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: page}}
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
	lock, lockEnd := []byte(lockName+"/"), []byte(lockName+"0")
	readNone := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: lock, RangeEnd: lockEnd}}}
	isFree := &pb.Compare{Key: lock, RangeEnd: lockEnd, TargetUnion: &pb.Compare_Version{}}
	return []probe{
		{method: kvService + "Put", request: put, response: written},
		{method: kvService + "Range", variant: "of a key", request: &pb.RangeRequest{Key: key}},
		{method: kvService + "Range", variant: "of a page", request: page},
		{method: kvService + "Range", variant: "of a count", request: &pb.RangeRequest{Key: prefix, RangeEnd: end, CountOnly: true}},
		{method: kvService + "RangeStream", variant: "of a page", request: page},
		{method: kvService + "Txn", variant: "with a page", request: &pb.TxnRequest{Success: []*pb.RequestOp{read}}},
		{method: kvService + "Txn", variant: "with a put and an empty range", request: &pb.TxnRequest{Success: []*pb.RequestOp{write, readNone}}},
		{method: kvService + "Txn", variant: "that compares an empty range", request: &pb.TxnRequest{Compare: []*pb.Compare{isFree}, Success: []*pb.RequestOp{write}}},
		{method: kvService + "DeleteRange", variant: "of a key", request: &pb.DeleteRangeRequest{Key: key}},
		{method: kvService + "DeleteRange", variant: "of an empty range", request: &pb.DeleteRangeRequest{Key: lock, RangeEnd: lockEnd}},
		{method: kvService + "Range", variant: "of an older page", request: oldPage, prepare: func() error {
			oldPage.Revision = written.Header.Revision
			return nil
		}},
		{method: watchMethod, variant: "from now", request: createWatcher(unchangedKey, "", 0), responses: 1},
		{method: watchMethod, variant: "of a key's history", request: createWatcher(unchangedKey, "", 1), responses: 2},
		{method: watchMethod, variant: "of a prefix's history", request: createWatcher(unchangedKey, unchangedKey+"~", 1), responses: 2},
		{method: insightService + "Usage", request: fields(dataPrefix), grows: askedFor("keys", "tombstones", "revisions")},
		{method: insightService + "Versions", request: fields(string(key))},
		{method: insightService + "Keys", request: fields(dataPrefix), grows: askedFor("revisions")},
	}
}

func createWatcher(key, end string, revision int64) *pb.WatchRequest {
	create := &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end), StartRevision: revision}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

func claimOf(lease int64) string {
	return fmt.Sprintf("%s/%x", lockName, lease)
}

func (p *prober) leaseProbes() []probe {
	const lease = int64(1)
	asLeader := fields()
	readClaim := func() error {
		found, err := p.clients[0].Get(p.ctx, claimOf(lease))
		if err != nil || len(found.Kvs) == 0 {
			return fmt.Errorf("cannot read the key of the campaign: %v", err)
		}
		proto.Reset(asLeader)
		proto.Merge(asLeader, fields(fields(lockName, claimOf(lease), found.Kvs[0].CreateRevision, lease)))
		return nil
	}
	return []probe{
		{method: leaseService + "LeaseGrant", request: &pb.LeaseGrantRequest{ID: lease, TTL: longTTLSeconds}},
		{method: kvService + "Put", variant: "with a lease", request: &pb.PutRequest{Key: []byte("leased/own"), Lease: lease}},
		{method: lockService + "Lock", request: fields(lockName, lease)},
		{method: leaseService + "LeaseKeepAlive", request: &pb.LeaseKeepAliveRequest{ID: lease}, responses: 1},
		{method: leaseService + "LeaseTimeToLive", request: &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true}},
		{method: leaseService + "LeaseLeases", request: fields(), grows: askedFor("leases")},
		{method: insightService + "Locks", request: fields(""), grows: askedFor("leases", "roles")},
		{method: lockService + "Unlock", request: fields(claimOf(lease))},
		{method: electionService + "Campaign", request: fields(lockName, lease)},
		{method: electionService + "Proclaim", request: asLeader, prepare: readClaim},
		{method: electionService + "Leader", request: fields(lockName)},
		{method: electionService + "Observe", request: fields(lockName), responses: 1},
		{method: electionService + "Resign", request: asLeader},
		{method: leaseService + "LeaseRevoke", request: &pb.LeaseRevokeRequest{ID: lease}},
	}
}

func statusProbes() []probe {
	return []probe{
		{method: clusterService + "MemberList", request: fields()},
		{method: maintenanceService + "Alarm", request: fields()},
		{method: maintenanceService + "Status", request: fields()},
		{method: maintenanceService + "Defragment", request: fields()},
		{method: maintenanceService + "Downgrade", request: &pb.DowngradeRequest{Action: pb.DowngradeRequest_CANCEL}},
		{method: importService + "Step", variant: "(refused)", request: fields(fields(int64(1)), fields()), refusal: codes.FailedPrecondition},
		{method: importService + "Move", variant: "without a step", request: fields()},
		{method: recoveryService + "AcceptLoss", request: fields()},
		{method: insightService + "Member", request: fields()},
		{method: insightService + "Windows", request: fields()},
		{method: insightService + "Batch", request: fields()},
		{method: insightService + "Served", request: fields()},
		{method: insightService + "Position", request: fields()},
		{method: insightService + "Clients", request: fields(), grows: askedFor("connections")},
		{method: insightService + "Requests", request: fields()},
		{method: healthService + "Check", request: fields()},
		{method: healthService + "List", request: fields()},
		{method: healthService + "Watch", request: fields(), responses: 1},
	}
}

func authProbes() []probe {
	const user, role, key = "guest", "visitor", "key"
	change := func(method string, request proto.Message) probe {
		return probe{method: authService + method, request: request, grows: authChange}
	}
	return []probe{
		change("UserAdd", &pb.AuthUserAddRequest{Name: user, Password: costPassword}),
		change("UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: user, Password: costPassword}),
		change("RoleAdd", &pb.AuthRoleAddRequest{Name: role}),
		change("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: &authpb.Permission{Key: []byte(key)}}),
		change("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: role}),
		{method: authService + "AuthStatus", request: fields()},
		{method: authService + "Authenticate", request: &pb.AuthenticateRequest{Name: costUser, Password: costPassword}},
		{method: authService + "UserGet", request: &pb.AuthUserGetRequest{Name: user}},
		{method: authService + "UserList", request: fields()},
		{method: authService + "RoleGet", request: &pb.AuthRoleGetRequest{Role: role}},
		{method: authService + "RoleList", request: fields(), grows: askedFor("roles")},
		change("UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}),
		change("RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: role, Key: []byte(key)}),
		change("RoleDelete", &pb.AuthRoleDeleteRequest{Role: role}),
		change("UserDelete", &pb.AuthUserDeleteRequest{Name: user}),
	}
}

func (p *prober) memberProbes() []probe {
	urls, added := []string{p.learnerURL}, &pb.MemberAddResponse{}
	update, promote, remove := &pb.MemberUpdateRequest{PeerURLs: urls}, &pb.MemberPromoteRequest{}, &pb.MemberRemoveRequest{}
	return []probe{
		{method: clusterService + "MemberAdd", request: &pb.MemberAddRequest{PeerURLs: urls, IsLearner: true}, response: added},
		{method: clusterService + "MemberUpdate", request: update, prepare: func() error {
			update.ID, promote.ID, remove.ID = added.Member.ID, added.Member.ID, added.Member.ID
			return nil
		}},
		{method: clusterService + "MemberPromote", variant: "(refused)", request: promote, refusal: codes.FailedPrecondition},
		{method: clusterService + "MemberRemove", request: remove},
	}
}
