package state

import (
	"io/fs"
	"iter"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A Class says how a slave gets a file of the store.
type Class int

// The classes of files.
const (
	Local      Class = iota // it belongs to one node
	Log                     // the spool replicates it
	Derived                 // each node builds its own from the log
	Replicated              // the mirror copies it
)

func (c Class) String() string {
	return [...]string{Log: "log", Derived: "derived", Replicated: "replicated", Local: "local"}[c]
}

// A Policy says what a start does if it cannot get the last saved version of a file.
type Policy int

// The policies.
const (
	Rebuild Policy = iota // use an older version or none, and log it: the log or the clients have the content
	Report                // use an older version or none, and report the loss
	Discard               // use no version and report the loss: an older one could grant what has been revoked
	Refuse                // as Report, but do not start if there are only damaged versions
)

// A Spec declares a file or a group of files.
type Spec struct {
	// Name is a path.Match pattern, relative to the store. It also covers the name followed by a dot and any
	// suffix: backups, journals and damaged copies. A name that ends with a slash covers a whole directory tree.
	Name    string
	Class   Class
	Policy  Policy
	Private bool   // only the owner may read it
	Hot     bool   // it may change every second; see Journaled
	Grows   bool   // clients add its rows one by one; see Journaled
	Effect  string // the consequence of a loss
	Fix     string // what an operator does about it
}

const (
	duplicates      = "Expect duplicates"
	emptyStore      = "an empty store has begun"
	findStore       = "Check the store's directory and mount, and keep the new store if you go back to the old one"
	repeatedDelayed = "delayed messages may be delivered again"
)

// specs is searched in order.
var specs = []Spec{
	{Name: "commitlog/", Class: Log},
	{Name: "held/", Class: Log},
	{Name: "deleted.json", Class: Log, Policy: Report, Effect: "deleted topics may return", Fix: "Delete them again"},
	{Name: "deleted.log", Class: Log},

	{Name: "checkpoint", Class: Derived},
	{Name: "consumequeue/", Class: Derived},
	{Name: "index/", Class: Derived},
	{Name: "keyindex/", Class: Derived},
	{Name: "queues/", Class: Derived},
	{Name: "timer/", Class: Derived},
	{Name: "timerlog/", Class: Derived}, // Apache's

	{Name: "cursors.json", Class: Replicated, Policy: Report, Effect: "messages may be forwarded again", Fix: duplicates},
	{Name: "cursors.at", Class: Replicated, Policy: Report, Effect: "messages may be forwarded again", Fix: duplicates},
	{Name: "edge.json", Class: Replicated, Policy: Report, Hot: true, Effect: "upstreams may store messages twice, and an edge without edge_id may have a new id", Fix: duplicates},
	{Name: "residence.json", Class: Replicated, Policy: Report, Effect: "waiting messages may reach their maximum age later", Fix: "Check the backlog"},
	{Name: "streams.json", Class: Replicated, Policy: Report, Effect: "gap records and counts of dropped messages may be missing", Fix: "Run 'sluice reconcile'"},
	{Name: "timerwheel", Class: Replicated}, // its existence says that timercheck is Apache's
	{Name: "transaction/redo", Class: Replicated},
	{Name: "transaction/table", Class: Replicated},

	{Name: "config/access.json", Class: Replicated, Policy: Discard, Private: true, Effect: "that start dropped all users and rules except access.admin and access.inner, and renamed their files to access.json*.damaged-TIME", Fix: "Create them again, or stop the process and copy a version that you trust to access.json"},
	{Name: "config/consumerFilter.json.missed.json", Class: Replicated, Policy: Report, Grows: true, Effect: "reports of missed messages may be missing or repeated", Fix: "Search the log for them"},
	{Name: "config/consumerFilter.json", Class: Replicated, Grows: true},
	{Name: "config/consumerOffset.json", Class: Replicated, Policy: Report, Grows: true, Effect: "groups may read messages again", Fix: "Check them with 'sluice group list'"},
	{Name: "config/lmqConsumerOffset.json", Class: Replicated, Policy: Report, Grows: true, Effect: "groups may read messages again", Fix: "Check them with 'sluice group list'"},
	{Name: "config/consumerOrderInfo.json", Class: Replicated, Policy: Report, Effect: "ordered pops may deliver messages again", Fix: duplicates},
	{Name: "config/delayMigration.json", Class: Replicated, Policy: Report, Effect: repeatedDelayed, Fix: duplicates},
	{Name: "config/delayOffset.json", Class: Replicated, Policy: Report, Effect: repeatedDelayed, Fix: duplicates},
	{Name: "config/edges.json.audit.json", Class: Replicated, Policy: Report, Effect: "'sluice audit' may lack changes", Fix: "Search the log for them"},
	{Name: "config/edges.json.rollouts.json", Class: Replicated, Policy: Report, Effect: "edges that return or join may get an older configuration", Fix: "Check 'sluice edge rollouts'"},
	{Name: "config/edges.json", Class: Replicated},
	{Name: "config/enrollments.json.identity.json", Class: Replicated, Policy: Report, Private: true, Effect: "the pair may have to join again", Fix: "Check its status"},
	{Name: "config/enrollments.json", Class: Replicated, Policy: Report, Private: true, Effect: "revoked edges may connect, and used tokens may work again", Fix: "Repeat 'sluice edge revoke' for them"},
	{Name: "config/keyOrder.json", Class: Replicated, Policy: Report, Effect: "messages with one ordering key may be forwarded out of order", Fix: "Check the consumers of ordered topics"},
	{Name: "config/landing.json", Class: Replicated, Policy: Report, Effect: "messages that edges and producers send again may be stored twice", Fix: duplicates},
	{Name: "config/messageRequestMode.json", Class: Replicated, Policy: Report, Effect: "groups that popped may pull", Fix: "Set their consume mode again"},
	{Name: "config/mqttRetained.json", Class: Replicated, Policy: Report, Effect: "retained MQTT messages may be missing or old", Fix: "Publish them again"},
	{Name: "config/mqttSessions", Class: Replicated, Policy: Report, Private: true, Effect: "MQTT sessions may have lost subscriptions and messages", Fix: "Check the persistent clients"},
	{Name: "config/popInFlight.json", Class: Replicated, Policy: Report, Effect: "popped messages may be delivered again", Fix: duplicates},
	{Name: "config/queueLocks.json", Class: Replicated},
	{Name: "config/settings.json", Class: Replicated, Policy: Report, Effect: "settings that were changed at run time may have reverted", Fix: "Change them again"},
	{Name: "config/subscriptionGroup.json", Class: Replicated, Policy: Report, Grows: true, Effect: "groups or their settings may be missing", Fix: "Check them with 'sluice group list'"},
	{Name: "config/timercheck", Class: Replicated, Policy: Report, Effect: repeatedDelayed, Fix: duplicates},
	{Name: "config/timermetrics", Class: Replicated},
	{Name: "config/topicQueueMapping.json", Class: Replicated}, // a copy for Apache's broker
	{Name: "config/topics.json", Class: Replicated, Policy: Report, Grows: true, Effect: "topics may lack their permissions and settings, and empty ones may be missing", Fix: "Check them with 'sluice topic list'"},

	{Name: "dead-letters/reserve"},
	{Name: "dead-letters/ledger.json", Class: Replicated, Policy: Report, Effect: "replayed dead letters may arrive twice", Fix: duplicates},
	{Name: "dead-letters/*", Class: Replicated, Policy: Report, Effect: "the messages in them are lost", Fix: "Send them again if their producers still have them"},
	{Name: "lanes/upstreams.json", Class: Replicated, Policy: Report, Effect: "the backlog of a renamed upstream may not be transferred", Fix: "Check 'sluice upstream list'"},
	{Name: "lanes/downlinks.json", Class: Replicated, Policy: Report, Effect: "downlinks may skip or repeat messages, and their gaps may not be listed", Fix: "Check 'sluice gaps' and the latest commands"},
	{Name: "lanes/waiting.json", Class: Replicated, Policy: Report, Effect: "reports of missed commands may be missing", Fix: "Search the log for them"},
	{Name: "lanes/unclaimed.json", Class: Replicated, Policy: Report, Effect: "deleted messages of topics without a reader may lack their gap records", Fix: "Check those topics with 'sluice topic describe'"},
	{Name: "lanes/uploads.json", Class: Replicated, Policy: Report, Effect: "the receiver of an interrupted upload may keep its pieces, and repeated uploads may be sent again", Fix: "Send the latest files again"},
	{Name: "lanes/commands.json", Class: Replicated, Policy: Report, Effect: "the core may show wrong states for earlier commands", Fix: "Ask their consumers before you send one again"},
	{Name: "lanes/overlay.json", Class: Replicated, Policy: Report, Effect: "the edge may lack the configuration from its core until it connects", Fix: "Check 'sluice config show'"},
	{Name: "lanes/timestamps.json", Class: Replicated, Policy: Report, Effect: "messages from before a step of the clock may be sent with wrong times", Fix: "Check their times at the destination"},
	{Name: "lanes/replays.json", Class: Replicated, Policy: Report, Effect: "a replay may have ended early, or may run again", Fix: "Order the unfinished replays again"},
	{Name: "lanes/dismissed.json", Class: Replicated, Policy: Report, Effect: "losses that were dismissed may be reported again", Fix: "Dismiss them again"},
	{Name: "lanes/link-*", Class: Replicated, Policy: Report, Effect: "the upstream's profile and used daily budget may have been reset", Fix: "Check 'sluice upstream list'"},
	{Name: "lanes/mqtt-*", Class: Replicated, Policy: Report, Hot: true, Effect: "an MQTT downlink may repeat messages or miss a lost session, and the server may keep an older retained message", Fix: "Check the latest commands and retained messages"},
	{Name: "lanes/*", Class: Replicated, Policy: Report, Effect: "messages may be forwarded again", Fix: duplicates},

	{Name: "abort"},
	{Name: "ballast"},
	{Name: "clock.json"},
	{Name: "cursors.progress"},
	{Name: "format.json"},
	{Name: "holes.json"},
	{Name: "lock"},
	{Name: manifestName},
	{Name: "owner.json"},
	{Name: problemsName, Policy: Report, Effect: "losses that an earlier run found may not be listed", Fix: "Search the log for them"},
	{Name: "losses.json", Policy: Report, Effect: "earlier damage to the log may no longer be counted", Fix: "Look into quarantine/"},
	{Name: "import-*.json", Policy: Refuse, Effect: "the import continues from an earlier position"},
	{Name: "replica.json", Policy: Refuse},
	{Name: "replica.lock"},
	{Name: "replica.progress"},
	{Name: "replica.staging/"},
	{Name: "config/slaveOffsets.json", Policy: Report, Effect: "groups that read from this slave may read messages again", Fix: duplicates},
	{Name: "config/tailPositions.json", Policy: Report, Private: true, Effect: "lines of log files may be read again", Fix: duplicates},
	{Name: "downlinks/"},
	{Name: "quarantine/"},
	{Name: "spare/"},

	// Outside the stores:
	{Name: "identity.json", Policy: Report, Private: true, Effect: "the edge may have to join again", Fix: "Check its status"},
	{Name: "kvConfig.json", Policy: Refuse, Effect: "settings of the name server may be missing", Fix: "Set them again"},
	{Name: "routes.json", Policy: Rebuild},
	{Name: "broker", Policy: Report, Effect: emptyStore, Fix: findStore},
	{Name: "sidecar", Policy: Report, Effect: emptyStore, Fix: findStore},
}

// Specs yields all specs.
func Specs() iter.Seq[Spec] { return slices.Values(specs) }

// Lookup returns the spec of a file, given its slash-separated path relative to the store.
// A file that Sluice does not write is Local and not known.
func Lookup(rel string) (spec Spec, known bool) {
	if !fs.ValidPath(rel) {
		return Spec{}, false
	}
	for i := range specs {
		if specs[i].covers(rel) {
			return specs[i], true
		}
	}
	return Spec{}, false
}

func (s *Spec) covers(rel string) bool {
	if strings.HasSuffix(s.Name, "/") {
		return strings.HasPrefix(rel, s.Name)
	}
	if strings.Contains(s.Name, "*") {
		exact, _ := path.Match(s.Name, rel) // the patterns are valid
		suffixed, _ := path.Match(s.Name+".*", rel)
		return exact || suffixed
	}
	suffix, ok := strings.CutPrefix(rel, s.Name)
	return ok && (suffix == "" || suffix[0] == '.' && !strings.Contains(suffix, "/"))
}

// specAt returns the spec of a file wherever its store is. A process without a broker keeps the files of
// config/ in another directory. An undeclared file is rebuilt.
func specAt(file string) Spec {
	name := filepath.Base(file)
	for _, rel := range []string{name, "config/" + name, filepath.Base(filepath.Dir(file)) + "/" + name} {
		if spec, known := Lookup(rel); known {
			return spec
		}
	}
	return Spec{}
}
