package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"
)

// streamInfo is the part of a stream's description that the sender uses.
type streamInfo struct {
	Config struct {
		Subjects    []string      `json:"subjects"`
		MaxBytes    int64         `json:"max_bytes"`
		MaxMsgSize  int           `json:"max_msg_size"`
		Storage     string        `json:"storage"`
		Duplicates  time.Duration `json:"duplicate_window"`
		NoAck       bool          `json:"no_ack"`
		AllowAtomic bool          `json:"allow_atomic"`
		RePublish   *struct{}     `json:"republish"`
		Retention   string        `json:"retention"`
		Transform   *struct{}     `json:"subject_transform"`
	} `json:"config"`
	Created time.Time `json:"created"`
	Domain  string    `json:"domain"`
	State   struct {
		Messages      uint64 `json:"messages"`
		FirstSequence uint64 `json:"first_seq"`
		LastSequence  uint64 `json:"last_seq"`
	} `json:"state"`
	Cluster *struct {
		Leader      string `json:"leader"`
		LeaderSince string `json:"leader_since"`
	} `json:"cluster"`
	Time time.Time `json:"ts"`

	received time.Time
	process  uint64 // see forward.Stamp
}

// keepsMessages reports whether messages stay in the stream as published, also once they are consumed.
func (i *streamInfo) keepsMessages() bool {
	return i.Config.Retention == "limits" && i.Config.Transform == nil
}

// covers reports whether the stream takes a subject.
func (i *streamInfo) covers(subject string) bool {
	return slices.ContainsFunc(i.Config.Subjects, func(pattern string) bool { return subjectMatches(pattern, subject) })
}

func subjectMatches(pattern, subject string) bool {
	want, have := strings.Split(pattern, "."), strings.Split(subject, ".")
	for n, token := range want {
		if n == len(have) || token != have[n] && token != "*" && token != ">" {
			return false
		}
	}
	return len(want) == len(have) || want[len(want)-1] == ">"
}

// capacity returns the size of the largest message on subject that the empty stream could keep.
func (i *streamInfo) capacity(subject string) int {
	if i == nil || i.Config.MaxBytes <= 0 {
		return math.MaxInt
	}
	overhead := 34 // of a record in the server's file store
	if i.Config.Storage == "memory" {
		overhead = 16
	}
	return int(min(i.Config.MaxBytes, math.MaxInt32)) - overhead - len(subject)
}

// inspection is what a connection has learned about the stream.
type inspection struct {
	lock    chan struct{} // held during an inspection
	started atomic.Uint64 // number of inspections

	described atomic.Bool // the last inspection got the stream's description
	missing   atomic.Bool // the last inspection found that there is no such stream
	// leaderless means that a publish has found nobody for the stream, which has not been described since.
	leaderless atomic.Bool
	// silent means that the API does not describe a stream that stores messages. Publishers then no
	// longer wait for inspections.
	silent    atomic.Bool
	createErr atomic.Pointer[error]
	handovers atomic.Uint64 // Ledger.handovers before the last complete inspection
	// unreadable means that stored messages cannot be read as a rule; see probeReads.
	unreadable atomic.Bool

	completed uint64           // number of the last complete inspection; guarded by lock
	verified  bool             // the positions have been compared with a description; guarded by lock
	readable  string           // the last stream whose messages the user was found to have the right to read
	denied    map[string]error // by API subject; guarded by the connection's mutex
}

// inspect reads the stream's description, creates the stream if asked to, and handles a loss.
// Concurrent calls share an inspection. It fails only if ctx or the connection ends.
func (s *Driver) inspect(ctx context.Context, c *natsConn) error {
	if s.o.Stream == "" {
		return nil
	}
	before := c.started.Load()
	select {
	case c.lock <- struct{}{}:
		defer func() { <-c.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.completed > before {
		return nil
	}
	number := c.started.Add(1)
	handovers := s.Ledger().Handovers()
	c.verified = c.verified && handovers == c.handovers.Load()
	// The description must be newer than the positions that it is compared with.
	positions := s.Ledger().StreamPositions()
	info, err := s.describe(ctx, c)
	c.probeReads(ctx, s.o.Stream, info, err)
	if err := cmp.Or(ctx.Err(), context.Cause(c.alive)); err != nil {
		return err
	}
	if err != nil {
		s.logger.Debug("cannot read the stream's description", "stream", s.o.Stream, "err", err)
	}
	if err := s.checkForLoss(ctx, c, positions, info); err != nil {
		return err
	}
	if info != nil {
		c.stamp(info)
		s.info.Store(info)
		c.silent.Store(false)
		c.leaderless.Store(false)
		c.mu.Lock()
		c.acks = newAckReader(s.o.Stream, cmp.Or(s.o.Domain, info.Domain, c.acks.domain), s.o.Domain != "")
		c.mu.Unlock()
	}
	c.described.Store(info != nil)
	c.missing.Store(errorCode(err) == codeStreamNotFound)
	c.handovers.Store(handovers)
	c.completed = number
	return nil
}

var errNoLeader = errors.New("the stream has no leader")

// describe returns the description of the stream, which it creates if necessary and configured.
func (s *Driver) describe(ctx context.Context, c *natsConn) (*streamInfo, error) {
	info := new(streamInfo)
	err := c.call(ctx, "STREAM.INFO."+s.o.Stream, struct{}{}, info)
	if s.o.Create != nil && (errorCode(err) == codeStreamNotFound || errors.Is(err, nats.ErrPermissionViolation)) {
		c.createErr.Store(nil)
		failure := s.create(ctx, c, info)
		switch {
		case failure == nil:
			err = nil
		case errorCode(failure) == codeStreamExists: // with other settings, which are the operator's
			err = c.call(ctx, "STREAM.INFO."+s.o.Stream, struct{}{}, info)
		default:
			failure = fmt.Errorf("cannot create the stream: %w", failure)
			c.createErr.Store(&failure)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case info.Created.IsZero(), info.Cluster != nil && info.Cluster.Leader == "":
		return nil, errNoLeader // a replica has answered, and may lag behind
	}
	return info, nil
}

// create creates the stream and stores its description in info. The server answers in the same way
// if the stream exists with the same settings.
func (s *Driver) create(ctx context.Context, c *natsConn, info *streamInfo) error {
	o := s.o.Create
	config := natsjs.StreamConfig{
		Name: s.o.Stream, Subjects: o.Subjects, Storage: natsjs.FileStorage, Replicas: max(o.Replicas, 1),
		MaxBytes: cmp.Or(o.MaxBytes, -1), MaxAge: o.MaxAge, Duplicates: o.Duplicates, AllowAtomicPublish: true,
	}
	if len(config.Subjects) == 0 {
		config.Subjects = []string{subjectPattern(s.o.Subject)}
	}
	err := c.call(ctx, "STREAM.CREATE."+s.o.Stream, config, info)
	if errorCode(err) == codeInvalidJSON { // a server before 2.12 that rejects unknown fields
		config.AllowAtomicPublish = false
		err = c.call(ctx, "STREAM.CREATE."+s.o.Stream, config, info)
	}
	return err
}

// subjectPattern returns the wildcard subject that matches all subjects of a template.
func subjectPattern(template string) string {
	tokens := strings.Split(template, ".")
	for i, token := range tokens {
		if strings.Contains(token, "{topic}") || strings.Contains(token, "{queue}") {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}
