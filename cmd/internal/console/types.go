package console

import (
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// This file has the JSON of the API below /console/api/. STORE in a path is "sidecar" or "broker".
// Times are RFC 3339 and are left out when unknown. Any text may come from a client or another host.

// An Error is the body of every response whose status is not 200: 400 (bad parameter), 401, 403, 404,
// 405, 413, 415, 429 (too many concurrent requests), 502 (a failed call of an edge) or 503 (a standby, or a role change).
type Error struct {
	Error   string `json:"error"`
	Offline bool   `json:"offline,omitempty"` // no master reaches the edge that was called
}

// A Page is part of a list. Lists accept the parameters q (a substring of the name, in any case),
// offset, and limit (default 50, at most 500). Total counts the items that match q.
type Page[T any] struct {
	Total int `json:"total"`
	Items []T `json:"items"`
}

// Node is the response to GET node.
type Node struct {
	Version string   `json:"version"`
	Host    string   `json:"host"`
	Roles   []string `json:"roles"`  // namesrv, broker, sidecar, controller
	Stores  []string `json:"stores"` // the values of STORE, the sidecar first
	User    string   `json:"user"`   // "" without authentication
	// Pages are those that apply to the roles, in this order: overview, topics, groups, dead-letters,
	// gaps, replicas, edges. A standby lists them too, and responds to some with 503. A broker has dead-letters
	// and gaps while it has Forwarding.
	Pages []string `json:"pages"`
}

// Overview is the response to GET overview. A role that the node lacks is left out.
type Overview struct {
	Time     time.Time           `json:"time"`
	Uptime   time.Duration       `json:"uptime_ns"`
	Status   storestatus.Verdict `json:"status"`   // the worst of all roles: ok, degraded, standby, refusing or stuck
	Problems []Problem           `json:"problems"` // the worst first
	Sidecar  *SidecarOverview    `json:"sidecar,omitempty"`
	Broker   *BrokerOverview     `json:"broker,omitempty"`
	Namesrv  *NamesrvOverview    `json:"namesrv,omitempty"`
}

// SidecarOverview describes a sidecar. Counters start at 0 when it starts or becomes master.
type SidecarOverview struct {
	// Unavailable says why the sidecar does not serve. If it is set, only Edge, Uptime and Spool have values.
	Unavailable string        `json:"unavailable,omitempty"`
	Edge        string        `json:"edge"`
	Uptime      time.Duration `json:"uptime_ns"`
	Accepted    int64         `json:"accepted"`
	Rejected    int64         `json:"rejected"`
	Forwarding
	Spool     Spool                  `json:"spool"`
	Inputs    []ingest.DoorStatus    `json:"inputs"` // name, messages, bytes, limited, denied, figures
	Downlinks []Downlink             `json:"downlinks"`
	Streams   []streams.StreamStatus `json:"streams"`
	Notes     []string               `json:"notes,omitempty"` // why statistics differ
}

// Forwarding describes the routes of a sidecar or a broker.
type Forwarding struct {
	Forwarded int64 `json:"forwarded"` // summed over the upstreams, like Backlog
	Backlog   int64 `json:"backlog"`
	// Outlook adds backlog_bytes, oldest_age_ns, rate, inflow and drain_ns (null: never at these rates).
	routestatus.Outlook
	Upstreams   []Upstream `json:"upstreams"`
	Unrouted    int64      `json:"unrouted"`     // messages that nothing forwards or reads
	DeadLetters int        `json:"dead_letters"` // without messages that only wait for their due time
	Gaps        int64      `json:"gaps"`         // records since the store was created
}

// A Sample has the fields of an Overview that its charts show. GET history responds with a list, the oldest first.
type Sample struct {
	Uptime  time.Duration  `json:"uptime_ns"`
	Sidecar *SidecarSample `json:"sidecar,omitempty"`
	Broker  *BrokerSample  `json:"broker,omitempty"`
}

// SidecarSample is a part of SidecarOverview.
type SidecarSample struct {
	Accepted  int64 `json:"accepted"`
	Forwarded int64 `json:"forwarded"`
	Backlog   int64 `json:"backlog"`
}

// BrokerSample is a part of BrokerOverview.
type BrokerSample struct {
	Stored int64 `json:"stored"`
	Pulled int64 `json:"pulled"`
	Lag    int64 `json:"lag"`

	Forwarding *ForwardingSample `json:"forwarding,omitempty"`
}

// ForwardingSample is a part of Forwarding.
type ForwardingSample struct {
	Forwarded int64 `json:"forwarded"`
	Backlog   int64 `json:"backlog"`
}

// An Upstream is the sum of the forwarders to one upstream.
type Upstream struct {
	Name         string             `json:"name"`
	State        lanes.State        `json:"state"` // online, unverified, throttled, blocked, offline, stalled or disk-full
	Since        time.Time          `json:"since,omitzero"`
	LastError    string             `json:"last_error,omitempty"`
	Why          health.Explanation `json:"why,omitzero"` // of LastError
	LastAccepted time.Time          `json:"last_accepted,omitzero"`
	Forwarded    int64              `json:"forwarded"`
	Backlog      int64              `json:"backlog"`
	routestatus.Outlook
}

// A Problem has no code if it only counts further problems.
type Problem struct {
	health.Problem
	health.Explanation
}

// A Downlink is the status of a downlink, with its last error explained.
type Downlink struct {
	downlink.Status
	Why health.Explanation `json:"why,omitzero"`
}

// A Route is the status of one topic at one upstream, with its last error explained.
type Route struct {
	routestatus.Lane
	Why health.Explanation `json:"why,omitzero"`
}

// Spool describes a store's disk usage.
type Spool struct {
	Writable bool  `json:"writable"`
	Bytes    int64 `json:"bytes"`
	Reserved int64 `json:"reserved_bytes"`  // the part of Bytes without messages
	MaxBytes int64 `json:"max_bytes"`       // 0: no limit
	DiskFree int64 `json:"disk_free_bytes"` // -1: unknown
}

// BrokerOverview describes a broker. Counters start at 0 when it starts or changes its role.
type BrokerOverview struct {
	// Unavailable says why the broker's store cannot be read. If it is set, the other fields have no values.
	Unavailable string `json:"unavailable,omitempty"`
	Name        string `json:"name"`
	Cluster     string `json:"cluster"`
	Stored      int64  `json:"stored"`
	StoredBytes int64  `json:"stored_bytes"`
	Rejected    int64  `json:"rejected"`
	Pulled      int64  `json:"pulled"`
	PulledBytes int64  `json:"pulled_bytes"`
	Lag         int64  `json:"lag"` // messages, summed over all consumer groups
	Connections int    `json:"connections"`
	Spool       Spool  `json:"spool"`

	Forwarding *Forwarding `json:"forwarding,omitempty"` // nil unless it is a master that has or has had routes
}

// NamesrvOverview counts what is registered with a name server.
type NamesrvOverview struct {
	Brokers int `json:"brokers"`
	Topics  int `json:"topics"`
}

// A Topic is an item of GET STORE/topics, which is sorted by name. System topics, and the retry and
// dead-letter topics of groups, are listed only with system=1.
type Topic struct {
	Name      string    `json:"name"`
	System    bool      `json:"system"`
	Queues    int       `json:"queues"`
	Messages  int64     `json:"messages"` // that the store still has
	LastWrite time.Time `json:"last_write,omitzero"`
	// Backlog is summed over the upstreams. It is left out in a broker, and for a topic that is not forwarded.
	Backlog *int64 `json:"backlog,omitempty"`
	// Restricted means that the user may list the topic but not see its statistics, which are then 0 or left out.
	Restricted bool `json:"restricted,omitempty"`
}

// TopicDetail is the response to GET STORE/topics/{topic}.
type TopicDetail struct {
	Topic
	Permission string       `json:"permission"`  // "rw", "r", "w" or ""
	Offsets    []QueueRange `json:"offsets"`     // one for each queue
	Groups     []TopicGroup `json:"groups"`      // those that the user may see, at most 500, the largest lag first
	GroupCount int          `json:"group_count"` // before that cut
	Forwarding []Route      `json:"forwarding"`  // upstream, state, last_error, backlog, oldest_age_ns, rate, drain_ns, ...
}

// A QueueRange says which offsets a queue has: from Min to just before Max.
type QueueRange struct {
	Queue     int32     `json:"queue"`
	Min       int64     `json:"min_offset"`
	Max       int64     `json:"max_offset"`
	LastWrite time.Time `json:"last_write,omitzero"`
}

// A TopicGroup is a consumer group's lag in one topic.
type TopicGroup struct {
	Name string `json:"name"`
	Lag  int64  `json:"lag"`
}

// Messages is the response to GET STORE/topics/{topic}/messages, the newest first. Its parameters are
// limit (default 50, at most 200), queue, cursor, edge, and key: a message id, a lookup key or an ordering key.
// A page may be short or empty, and still have a cursor. GET STORE/messages searches for a key in all topics that
// the user may read, in the order of their names.
type Messages struct {
	Items  []Message `json:"items"`
	Cursor string    `json:"cursor,omitempty"` // continues the list; left out at the end
	// Indexed means that the items are from the index, which lacks ordering keys. The parameter scan=1 bypasses it.
	Indexed    bool      `json:"indexed,omitempty"`
	Read       int       `json:"read"`                  // messages that were read without the index
	ReadBackTo time.Time `json:"read_back_to,omitzero"` // store time of the last of them
}

// A Message is a list item. Its texts are cut at 256 bytes.
type Message struct {
	Topic  string    `json:"topic"`
	Queue  int32     `json:"queue"`
	Offset int64     `json:"offset"`
	ID     string    `json:"id"`
	Time   time.Time `json:"time,omitzero"` // when it was born at its site
	Stored time.Time `json:"stored,omitzero"`
	Tags   string    `json:"tags"`
	Keys   string    `json:"keys"` // separated by spaces
	Size   int       `json:"size"` // bytes of the body as it is stored, which may be compressed
	// Preview is the beginning of the body. It is "" if Binary is set.
	Preview string `json:"preview"`
	Binary  bool   `json:"binary,omitempty"`
	Edge    string `json:"edge,omitempty"` // at which it entered Sluice, if an edge has forwarded it

	OrderingKey string `json:"ordering_key,omitempty"`
}

// MessageDetail is the response to GET STORE/topics/{topic}/messages/{queue}/{offset}. With /body after that path,
// or after that of a dead letter, the response is the whole body as an attachment.
type MessageDetail struct {
	Message
	BornHost   string    `json:"born_host"`
	Reconsumed int32     `json:"reconsumed"`
	Born       time.Time `json:"born,omitzero"`
	Content
}

// Content is a message's properties and the first 256 KiB of its body, decompressed.
type Content struct {
	Properties map[string]string `json:"properties"`
	Body       string            `json:"body"`
	Encoding   string            `json:"encoding"` // "text" or "base64"
	Truncated  bool              `json:"truncated"`
	Compressed bool              `json:"compressed,omitempty"`
	// BodyError says why the body cannot be decompressed. Body then has the stored bytes.
	BodyError string `json:"body_error,omitempty"`
}

// A Group is an item of GET STORE/groups, which has the largest lag first. RocketMQ's own groups are
// listed only with system=1.
type Group struct {
	Name    string `json:"name"`
	Members int    `json:"members"`
	Topics  int    `json:"topics"`
	Lag     int64  `json:"lag"`
	// Unacknowledged counts popped messages, including retries.
	Unacknowledged int64 `json:"unacknowledged"`
	// DeadLetters counts the messages in the topic %DLQ%name. It is left out if the user may not see that topic.
	DeadLetters *int64 `json:"dead_letters,omitempty"`
	// Restricted means that the user may list the group but not see its statistics, which are then 0.
	Restricted bool `json:"restricted,omitempty"`
}

// GroupDetail is the response to GET STORE/groups/{group}. The list parameters apply to Queues, q to their topics.
type GroupDetail struct {
	Group
	Clients []Member         `json:"clients"`  // at most 500
	ByTopic []GroupTopic     `json:"by_topic"` // at most 500, the largest lag first
	Queues  Page[GroupQueue] `json:"queues"`   // sorted by topic and queue
	// OldestAge is the time since its oldest unread message was stored.
	OldestAge time.Duration `json:"oldest_age_ns"`
	// UnacknowledgedByTopic has at most 500 topics, and none whose count is 0.
	UnacknowledgedByTopic map[string]int64 `json:"unacknowledged_by_topic"`
}

// A Member is a connected consumer.
type Member struct {
	ID       string `json:"id"`
	Address  string `json:"address"`
	Language string `json:"language"`
}

// A GroupTopic is a group's lag in one topic.
type GroupTopic struct {
	Topic string `json:"topic"`
	Lag   int64  `json:"lag"`
}

// A GroupQueue is a group's position in one queue.
type GroupQueue struct {
	Topic     string `json:"topic"`
	Queue     int32  `json:"queue"`
	Max       int64  `json:"max_offset"`
	Committed int64  `json:"committed_offset"`
	Lag       int64  `json:"lag"`
	// LastConsumed is when the last message that the group has consumed was stored.
	LastConsumed time.Time `json:"last_consumed,omitzero"`
}

// DeadLetters is the response to GET dead-letters, the oldest first. q matches the topic, upstream, keys, edge,
// message id or reason. The state "refused" means that an operator must replay or drop the message, and
// "held" that it waits for such a message. Delayed messages are not listed.
type DeadLetters = Page[deadletters.Letter]

// DeadLetterDetail is the response to GET dead-letters/{id}.
type DeadLetterDetail struct {
	deadletters.Letter
	Born time.Time `json:"born,omitzero"`
	Content
}

// A Selection is the body of POST dead-letters/replay, dead-letters/drop and edge/replay?id=ID, which need the
// content type application/json. Exactly one field must be set.
type Selection struct {
	IDs []int64 `json:"ids,omitempty"`
	All bool    `json:"all,omitempty"`
}

// Changed is the response to a replay or drop, and to POST edge/dismiss?id=ID, which dismisses all losses.
type Changed struct {
	Count int `json:"count"`
}

// Gaps is the response to GET gaps, the newest first. q matches the stream, topic, cause, upstream, group or input.
type Gaps struct {
	Page[streams.Gap]
	Older int64 `json:"older"` // records that are only in the topic of gaps, and that q has not searched
}

// Replicas is the response to GET replicas. A part that the node lacks is left out.
type Replicas struct {
	Store      string             `json:"store,omitempty"` // the replicated one
	Replica    *replica.Status    `json:"replica,omitempty"`
	Controller *controller.Status `json:"controller,omitempty"`
}

// Edges is the response to GET edges, in the order of fleet.Triage. q matches the id, address or version, and the
// parameter cause selects one of Totals.Causes. GET edge?id=ID responds with a fleet.Detail.
type Edges struct {
	Page[fleet.Assessment]
	Totals Totals `json:"totals"` // of all edges, whatever the parameters are
}

// Totals are sums over the edges' last reports.
type Totals struct {
	fleet.Totals
	UndeliveredAge time.Duration `json:"undelivered_age_ns"` // of the oldest report that adds to Undelivered
}

// A Rollout is an item of GET rollouts, which has the five newest without their files. It counts this broker's edges.
type Rollout struct {
	fleet.Rollout
	State      string `json:"state"` // that of fleet.Progress, or "unknown" if only unreported edges remain
	Counts     string `json:"counts"`
	Unreported int    `json:"unreported"` // edges that Counts leaves out
}

// LiveEdge is the response to GET edge/live?id=ID, which calls the edge.
type LiveEdge struct {
	EdgeStatus
	DeadLetters      Excerpt[deadletters.Letter] `json:"dead_letters"`
	DeadLettersError string                      `json:"dead_letters_error,omitempty"` // why some are not listed
	MayManage        bool                        `json:"may_manage"`                   // the user's right, whatever the edge allows
}

// EdgeStatus has the fields of an edge's status that its page shows.
type EdgeStatus struct {
	Status    string            `json:"status"`
	Uptime    time.Duration     `json:"uptime_ns"`
	Health    Excerpt[Problem]  `json:"health"`
	Upstreams Excerpt[Upstream] `json:"upstreams"`
	Downlinks Excerpt[Downlink] `json:"downlinks"`
}

// An Excerpt has the first 50 items of an edge's list, without those that are invalid or exceed 16 KiB.
type Excerpt[T any] struct {
	Total int `json:"total"`
	Items []T `json:"items,omitempty"`
}
