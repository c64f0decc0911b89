package topics

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// ErrNotCreated means that a topic does not exist and must not be created by
// sending to it.
var ErrNotCreated = errors.New("topic does not exist and is not created by a send")

// Options configure a Table. Zero values take the defaults.
type Options struct {
	AutoCreate    bool // topics come to life by the first message sent to them
	DefaultQueues int  // queues of the template for such topics; 8
	MaxQueues     int  // most queues of one topic; 1024
	MaxTopics     int  // most topics; 250000
	Cluster       string
	Broker        string
	Parts         []protocol.TopicConfig // topics of the broker's parts, which exist from the start
	// Light (may be nil: there are none) tells whether a light queue may be used by its
	// name. None is in the table.
	Light func(name string) bool
	// OnChange (may be nil) is called when a change is saved and visible. It must
	// not wait and must not change the table. Open does not call it.
	OnChange func()
	// Stored (may be nil) returns the topics that have messages, with the number of queues that
	// reading them needs. Open repairs the table with it if the file is missing, damaged or Stale.
	Stored func() map[string]int32
	// Stale (may be nil) reports whether the stored messages show that a table, although it loaded
	// without an error, has lost changes.
	Stale func(loaded *View) bool
	// Suspended (may be nil) is set if saves wait for slaves. While it returns an error, AutoCreate
	// and Ensure fail with that error instead of waiting.
	Suspended func() error
	Logger    *slog.Logger
	Now       func() time.Time // wall clock for data versions; time.Now
}

func (o *Options) setDefaults() {
	if o.DefaultQueues <= 0 {
		o.DefaultQueues = 8
	}
	if o.MaxQueues <= 0 {
		o.MaxQueues = 1024
	}
	if o.MaxTopics <= 0 {
		o.MaxTopics = 250_000
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
}

// A Table holds the topics and keeps them in topics.json (RocketMQ storage
// formats, "config"). Reads take no lock; a change returns when it is saved, and
// costs the same however many topics there are. All methods are safe for
// concurrent use.
type Table struct {
	o        Options
	template atomic.Pointer[Template]
	rows     *statefile.Table[Topic, topicsFile]
	apache   mappingFile
}

// A View is the topics as of one version.
type View = statefile.View[Topic]

// changes are topics that take their place in the table, and nil for those that
// leave it.
type changes = map[string]*Topic

// topicsFile is the text of topics.json.
type topicsFile struct {
	DataVersion      protocol.DataVersion                            `json:"dataVersion"`
	TopicConfigTable map[string]*protocol.TopicConfigAndQueueMapping `json:"topicConfigTable"`
	// HasMappings says that the rows have the mappings of static topics. Apache's broker drops both.
	HasMappings bool `json:"hasMappings"`
}

func (f *topicsFile) check() error {
	if f.TopicConfigTable == nil {
		return errors.New("has no topicConfigTable")
	}
	return nil
}

func form(version protocol.DataVersion, rows iter.Seq2[string, *Topic]) *topicsFile {
	file := &topicsFile{DataVersion: version, TopicConfigTable: map[string]*protocol.TopicConfigAndQueueMapping{}, HasMappings: true}
	for name, topic := range rows {
		if topic == nil {
			file.TopicConfigTable[name] = nil
			continue
		}
		file.TopicConfigTable[name] = &protocol.TopicConfigAndQueueMapping{TopicConfig: topic.TopicConfig, MappingDetail: topic.Mapping.Detail()}
	}
	return file
}

// Open loads the table at path, or begins a new one, and adds the system topics.
// If the table has lost changes, the stored messages repair it; see Options.Stored.
func Open(fsys segment.FS, path string, o Options) (*Table, error) {
	o.setDefaults()
	onChange := o.OnChange
	o.OnChange = nil // nobody has seen the table yet
	t := &Table{o: o, apache: mappingFileOf(fsys, path)}
	t.template.Store(&Template{On: o.AutoCreate, Queues: o.DefaultQueues})
	file := statefile.New(fsys, path, o.Logger, (*topicsFile).check)
	loaded, _, err := file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, fmt.Errorf("topics: %w", err)
	}
	damaged := loaded == nil || file.Partial()
	if loaded == nil {
		loaded = &topicsFile{}
	}
	rows, invalid := t.rowsOf(loaded, path)
	damaged = damaged || invalid
	options := statefile.TableOptions[Topic, topicsFile]{File: file, Form: form, Saved: t.saved, Suspended: o.Suspended, Now: o.Now}
	t.rows = statefile.NewTable(loaded.DataVersion, rows, options)
	repair := o.Stored != nil && (damaged || o.Stale != nil && o.Stale(t.View()))
	if !loaded.HasMappings { // before any other change is saved with that mark
		if err := t.importMappings(); err != nil {
			return nil, fmt.Errorf("topics: %w", err)
		}
	}
	if repair {
		applyRepairs(t, options)
	}
	if err := t.rows.Change(t.systemChanges); err != nil {
		return nil, fmt.Errorf("topics: %w", err)
	}
	t.o.OnChange = onChange
	return t, nil
}

// rowsOf returns the valid topics of a loaded file, and whether it shows damage.
func (t *Table) rowsOf(loaded *topicsFile, path string) (rows map[string]*Topic, damaged bool) {
	rows = make(map[string]*Topic, len(loaded.TopicConfigTable))
	for name, c := range loaded.TopicConfigTable {
		if c == nil {
			continue
		}
		damaged = damaged || c.TopicName != name // the file has no checksum, but it has each name twice
		c.TopicName = name
		if err := t.checkStored(&c.TopicConfig); err != nil {
			if t.o.Broker != "" && strings.TrimPrefix(name, message.SyncMemberPrefix) == t.o.Broker {
				continue // Apache's broker names two topics after itself, whatever its name is
			}
			t.o.Logger.Warn("ignoring an invalid entry in the table of topics", "path", path, "topic", name, "err", err)
			damaged = true
			continue
		}
		topic := t.newTopic(c.TopicConfig)
		if c.MappingDetail != nil {
			var err error
			if topic.Mapping, err = newMapping(*c.MappingDetail); err != nil {
				t.o.Logger.Error("cannot use the mapping of a static topic; serving its physical queues", "path", path, "topic", name, "err", err)
			}
		}
		rows[name] = topic
	}
	return rows, damaged
}

func (t *Table) saved() {
	if t.o.OnChange != nil {
		t.o.OnChange()
	}
}

// Settle leaves all topics in topics.json, where another program finds them: for the
// end of a process.
func (t *Table) Settle() error {
	if err := errors.Join(t.rows.Settle(), t.exportMappings()); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	return nil
}

// systemChanges make the table agree with the options: the template for
// automatic creation is there only while that is on, so that no route to it
// outlives the setting.
func (t *Table) systemChanges(now *View) (changes, error) {
	next, template := changes{}, t.Template()
	for _, c := range systemTopics(&t.o, template) {
		old := now.Get(c.TopicName)
		follows := c.TopicName == message.TopicAutoCreate || c.TopicName == message.TopicSchedule
		if old == nil || follows && old.WriteQueueNums != c.WriteQueueNums {
			next[c.TopicName] = t.newTopic(c)
		}
	}
	if !template.On && now.Get(message.TopicAutoCreate) != nil {
		next[message.TopicAutoCreate] = nil
	}
	return next, nil
}

// View returns all topics as of now.
func (t *Table) View() *View { return t.rows.View() }

// Get returns the topic called name.
func (t *Table) Get(name string) (*Topic, bool) {
	topic := t.View().Get(name)
	if topic == nil {
		topic = t.light(name)
	}
	return topic, topic != nil
}

// light returns a topic for the name of a light queue, else nil.
func (t *Table) light(name string) *Topic {
	if t.o.Light == nil || !message.IsLightQueue(name) || !t.o.Light(name) {
		return nil
	}
	return t.newTopic(ReadWrite(strings.Clone(name), 1))
}

// GetBytes is Get for a name that lies in a request; it does not allocate.
func (t *Table) GetBytes(name []byte) (*Topic, bool) {
	topic := t.View().GetBytes(name)
	if topic == nil && t.o.Light != nil {
		topic = t.light(string(name))
	}
	return topic, topic != nil
}

// Version returns the table's version, which every change moves.
func (t *Table) Version() protocol.DataVersion { return t.View().Version() }

// Snapshot returns the settings of all topics and the version that they belong
// to, for an operator or a follower. The map is the caller's; the attributes in it
// are shared.
func (t *Table) Snapshot() (map[string]protocol.TopicConfig, protocol.DataVersion) {
	v := t.View()
	configs := make(map[string]protocol.TopicConfig, v.Len())
	for name, topic := range v.All() {
		configs[name] = topic.TopicConfig
	}
	return configs, v.Version()
}

// AutoCreate returns the topic called name, or makes it in the likeness of
// template, as Apache's broker does for a send: with at most as many queues as
// the template has, and its permissions but for inheritance. sysFlag is the new
// topic's TopicSysFlag. ErrNotCreated means that automatic creation is off or that
// template is none.
func (t *Table) AutoCreate(name, template string, queues int, sysFlag int32) (*Topic, error) {
	if topic, ok := t.Get(name); ok {
		return topic, nil
	}
	if !t.Template().On {
		return nil, fmt.Errorf("topic %s: %w", name, ErrNotCreated)
	}
	if err := message.ValidateTopic(name); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if Internal(name) {
		return nil, protocol.Errorf(protocol.NoPermission, "topic[%s] is the broker's own", name)
	}
	return t.ensure(name, 0, func(now *View) (protocol.TopicConfig, error) {
		like := now.Get(template)
		if like == nil || like.Perm&protocol.PermInherit == 0 {
			return protocol.TopicConfig{}, fmt.Errorf("topic %s in the likeness of %q: %w", name, template, ErrNotCreated)
		}
		c := readWrite(name, min(max(queues, 1), int(like.WriteQueueNums)), like.Perm&^protocol.PermInherit)
		c.TopicFilterType, c.TopicSysFlag = like.TopicFilterType, sysFlag
		return c, nil
	})
}

// Ensure returns the topic that c names, or makes it as c says: for topics that
// the broker itself needs.
func (t *Table) Ensure(c protocol.TopicConfig) (*Topic, error) { return t.ensureConfig(c, 0) }

// EnsureSoon is Ensure for a caller that can do without the topic. It is no error if the topic is not
// created yet because slaves are slow or missing, or because this table is a slave's.
func (t *Table) EnsureSoon(c protocol.TopicConfig) error {
	if _, err := t.ensureConfig(c, statefile.ShortWait); !statefile.Postponed(err) {
		return err
	}
	return nil
}

func (t *Table) ensureConfig(c protocol.TopicConfig, timeout time.Duration) (*Topic, error) {
	if topic, ok := t.Get(c.TopicName); ok {
		return topic, nil
	}
	if err := t.checkStored(&c); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "topic[%s]: %v", c.TopicName, err)
	}
	return t.ensure(c.TopicName, timeout, func(*View) (protocol.TopicConfig, error) { return c, nil })
}

// ensure makes one topic unless another caller has just made it.
func (t *Table) ensure(name string, timeout time.Duration, config func(*View) (protocol.TopicConfig, error)) (*Topic, error) {
	var topic *Topic
	err := t.rows.ChangeUnlessSuspended(timeout, func(now *View) (changes, error) {
		if topic = now.Get(name); topic != nil {
			return nil, nil
		}
		c, err := config(now)
		if err != nil {
			return nil, err
		}
		if err := t.room(now.Len() + 1); err != nil {
			return nil, err
		}
		// The name may alias a request's buffer or a longer text.
		c.TopicName = strings.Clone(name)
		topic = t.newTopic(c)
		return changes{topic.Name: topic}, nil
	})
	if err != nil {
		return nil, err
	}
	return topic, nil
}

// room says whether a table of so many topics is within the limit.
func (t *Table) room(count int) error {
	if count > t.o.MaxTopics {
		return protocol.Errorf(protocol.SystemError, "cannot create another topic: the limit is %d topics", t.o.MaxTopics)
	}
	return nil
}

// Delete removes a topic and says whether it was there. The broker's own topics
// stay.
func (t *Table) Delete(name string) (existed bool, err error) {
	if t.system(name) {
		return false, systemTopicError(name)
	}
	err = t.rows.Change(func(now *View) (changes, error) {
		if existed = now.Get(name) != nil; !existed {
			return nil, nil
		}
		return changes{name: nil}, nil
	})
	return existed && err == nil, err
}
