package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	costUser, costPassword = "app", "benchmark"
	// A cycle is repeated until it has taken probeTime for each of its probes.
	probeTime            = 70 * time.Millisecond
	roundsMin, roundsMax = 3, 15
	probeTimeout         = time.Minute
)

// A probe is one measured call.
type probe struct {
	method, variant string
	request         proto.Message
	// Runs before each call, and isn't measured. It may change the request.
	prepare func() error
	// Receives the response, if a later probe needs it.
	response proto.Message
	// The number of responses to wait for, if the call never ends.
	responses int
	// The expected error, if a serving cluster can only refuse the call.
	refusal codes.Code
	// The reason for growth, by dimension.
	grows map[string]string
}

// A prober calls the leader of a cluster with authentication. The context of its costRun belongs to root.
type prober struct {
	*costRun
	asUser     context.Context
	leader     *grpc.ClientConn
	leaderURL  []string
	followerID uint64
	// The peer URL of a learner that never starts.
	learnerURL string
}

func everyMethod(c *costRun, dimension string) error {
	learner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer learner.Close()
	p := &prober{costRun: c, learnerURL: "http://" + learner.Addr().String()}
	if err := p.setUp(); err != nil {
		return fmt.Errorf("cannot create the users: %w", err)
	}
	if err := dimensions[dimension](p); err != nil {
		return fmt.Errorf("cannot add %d %s: %w", c.size, dimension, err)
	}
	if _, err := c.cpuWhenIdle(fillPause); err != nil {
		return err
	}
	for _, cycle := range p.cycles() {
		if err := p.measure(cycle, dimension); err != nil {
			return err
		}
	}
	return nil
}

func errorOf[T any](_ T, err error) error { return err }

func (p *prober) setUp() error {
	client := p.clients[0]
	return errors.Join(
		p.findLeader(),
		errorOf(client.Put(p.ctx, unchangedKey, "value")),
		errorOf(client.UserAdd(p.ctx, "root", costPassword)),
		errorOf(client.UserGrantRole(p.ctx, "root", "root")),
		errorOf(client.UserAdd(p.ctx, costUser, costPassword)),
		p.grantPrefix(dataPrefix),
		p.grantPrefix("leased/"),
		errorOf(client.AuthEnable(p.ctx)),
		p.logIn(),
	)
}

// grantPrefix gives the user one more role.
func (p *prober) grantPrefix(prefix string) error {
	client, access := p.clients[0], clientv3.PermissionType(clientv3.PermReadWrite)
	return errors.Join(
		errorOf(client.RoleAdd(p.ctx, prefix)),
		errorOf(client.RoleGrantPermission(p.ctx, prefix, prefix, clientv3.GetPrefixRangeEnd(prefix), access)),
		errorOf(client.UserGrantRole(p.ctx, costUser, prefix)),
	)
}

func (p *prober) logIn() error {
	for name, ctx := range map[string]*context.Context{"root": &p.ctx, costUser: &p.asUser} {
		response, err := p.clients[0].Authenticate(p.ctx, name, costPassword)
		if err != nil {
			return err
		}
		*ctx = metadata.NewOutgoingContext(p.ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, response.Token))
	}
	return nil
}

func (p *prober) findLeader() error {
	for p.leader = nil; p.leader == nil; time.Sleep(requestPause) {
		for _, client := range p.clients {
			member, err := pb.NewMaintenanceClient(client.ActiveConnection()).Status(p.ctx, &pb.StatusRequest{})
			switch {
			case err != nil:
				return err
			case member.Leader == member.Header.MemberId:
				p.leader, p.leaderURL = client.ActiveConnection(), client.Endpoints()
			default:
				p.followerID = member.Header.MemberId
			}
		}
	}
	return nil
}

// measure reports the lower quartile of each probe, because heartbeats and other background work only add time.
func (p *prober) measure(cycle cycle, dimension string) error {
	samples := make([][]time.Duration, len(cycle.probes))
	end := time.Now().Add(probeTime * time.Duration(len(cycle.probes)))
	for round := 0; round < roundsMin || round < roundsMax && time.Now().Before(end); round++ {
		for at, probe := range cycle.probes {
			if probe.prepare != nil {
				if err := probe.prepare(); err != nil {
					return fmt.Errorf("cannot prepare %s: %w", probe.name(), err)
				}
			}
			ctx := p.asUser
			if cycle.needsRoot {
				ctx = p.ctx
			}
			cpu, err := p.cpuOf(requestPause, func() error {
				if err := probe.call(ctx, p.leader); status.Code(err) != probe.refusal {
					return fmt.Errorf("%s should end with %s, but its error is: %v", probe.name(), probe.refusal, err)
				}
				return nil
			})
			if err != nil {
				return err
			}
			samples[at] = append(samples[at], cpu)
		}
	}
	for at, probe := range cycle.probes {
		slices.Sort(samples[at])
		p.report(probe.name(), quantile(samples[at], 0.25), probe.grows[dimension])
	}
	return nil
}

func (p probe) name() string {
	return strings.TrimSpace(p.method[strings.LastIndexByte(p.method, '.')+1:] + " " + p.variant)
}

// call treats every method as one request with a stream of responses, which is the same on the wire.
func (p probe) call(ctx context.Context, connection *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	kind := &grpc.StreamDesc{ServerStreams: true, ClientStreams: p.method == watchMethod}
	stream, err := connection.NewStream(ctx, kind, p.method, grpc.MaxCallRecvMsgSize(1<<30))
	if err == nil {
		err = stream.SendMsg(p.request)
	}
	if p.response == nil {
		p.response = &emptypb.Empty{}
	}
	for count := 0; err == nil && (p.responses == 0 || count < p.responses); count++ {
		if err = stream.RecvMsg(p.response); err == io.EOF && p.responses == 0 {
			return nil
		}
	}
	return err
}

// fields builds a message that Go's client has no type for. Its fields are numbered from 1.
func fields(values ...any) proto.Message {
	var encoded []byte
	for at, value := range values {
		number := protowire.Number(at + 1)
		if nested, ok := value.(proto.Message); ok {
			value = string(nested.ProtoReflect().GetUnknown())
		}
		if text, ok := value.(string); ok {
			encoded = protowire.AppendString(protowire.AppendTag(encoded, number, protowire.BytesType), text)
		} else {
			encoded = protowire.AppendVarint(protowire.AppendTag(encoded, number, protowire.VarintType), uint64(value.(int64)))
		}
	}
	message := &emptypb.Empty{}
	message.ProtoReflect().SetUnknown(encoded)
	return message
}
