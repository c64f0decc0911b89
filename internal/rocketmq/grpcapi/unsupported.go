package grpcapi

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	grpccodes "google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
)

const (
	noLiteTopics    = "lite topics are not supported; use an ordinary topic"
	noPullConsumers = "pull consumers are not supported; use a simple consumer or a push consumer"

	maxUnsupportedLines = 64 // of the log, in an hour
)

var errLiteTopic = failf(rmqv2.Code_NOT_IMPLEMENTED, noLiteTopics)

// unsupportedMethods has the reason for each method of the messaging service that is not served.
var unsupportedMethods = map[string]string{
	"PullMessage": noPullConsumers, "UpdateOffset": noPullConsumers, "GetOffset": noPullConsumers, "QueryOffset": noPullConsumers,
	"SyncLiteSubscription": noLiteTopics,
}

// rejectMethod responds to a method that is not served. It uses gRPC's own status, because the type of the response is unknown.
func (s *Server) rejectMethod(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	reason := cmp.Or(unsupportedMethods[path.Base(method)], "this method is not supported")
	if strings.HasPrefix(method, "/apache.rocketmq.v2.Admin/") {
		reason = "the admin service is not supported; use the sluice command or mqadmin"
	}
	rejection := status.Newf(grpccodes.Unimplemented, "%.128s: %s", method, reason)
	s.logUnsupported(stream, rejection.Message())
	return rejection.Err()
}

// checkSupported rejects a request or settings that need an unsupported feature. checkMessage does so for a send.
func checkSupported(request wireMessage) error {
	switch r := request.(type) {
	case *rmqv2.AckMessageRequest:
		if slices.ContainsFunc(r.Entries, func(e *rmqv2.AckMessageEntry) bool { return e.GetLiteTopic() != "" }) {
			return errLiteTopic
		}
	case interface{ GetLiteTopic() string }:
		if r.GetLiteTopic() != "" {
			return errLiteTopic
		}
	case interface{ GetClientType() rmqv2.ClientType }:
		switch r.GetClientType() {
		case rmqv2.ClientType_LITE_PUSH_CONSUMER, rmqv2.ClientType_LITE_SIMPLE_CONSUMER:
			return errLiteTopic
		case rmqv2.ClientType_PULL_CONSUMER:
			return failf(rmqv2.Code_NOT_IMPLEMENTED, noPullConsumers)
		}
	}
	return nil
}

// loggedReasons are the reasons of unsupported calls that have been logged since a time.
type loggedReasons struct {
	mu      sync.Mutex
	since   time.Time
	reasons []string
}

// logUnsupported logs each reason once an hour, because SDKs retry without end.
func (s *Server) logUnsupported(stream grpc.ServerStream, reason string) {
	logged := &s.unsupported
	logged.mu.Lock()
	defer logged.mu.Unlock()
	if time.Since(logged.since) > time.Hour {
		logged.since, logged.reasons = time.Now(), nil
	}
	if len(logged.reasons) < maxUnsupportedLines && !slices.Contains(logged.reasons, reason) {
		logged.reasons = append(logged.reasons, reason)
		from, _ := peer.FromContext(stream.Context())
		s.o.Logger.Warn("unsupported call rejected", "remote", from.Addr.String(), "reason", reason)
	}
}
