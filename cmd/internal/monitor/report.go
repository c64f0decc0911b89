package monitor

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/observe/version"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// A Report is the body of GET /v1/status. In JSON the sidecar's fields are at the top level.
type Report struct {
	Overall
	Sections
	// Sidecar is nil without that role. Its Overall fields are the sidecar's own, except after decoding.
	Sidecar *status.Report

	notReady      map[string]error // by role
	brokerReading *brokerstats.Reading
}

// Overall describes the whole process.
type Overall struct {
	Status   storestatus.Verdict `json:"status"`
	Reason   string              `json:"reason,omitempty"` // the first of Problems
	Problems []string            `json:"problems"`
	Health   health.List         `json:"health"` // the same with codes and fixes
	Time     time.Time           `json:"time"`
	Uptime   time.Duration       `json:"uptime_ns"`
}

// Sections are the parts of a Report that a sidecar's own report lacks.
type Sections struct {
	Version           string             `json:"version,omitempty"`
	Roles             []string           `json:"roles,omitempty"` // the main one first
	Broker            *Broker            `json:"broker,omitempty"`
	BrokerReplication *replica.Status    `json:"broker_replication,omitempty"`
	Controller        *controller.Status `json:"controller,omitempty"`
	Namesrv           *Namesrv           `json:"namesrv,omitempty"`
	Gateway           *gateway.Stats     `json:"gateway,omitempty"`
}

// Namesrv is the name server's section of a Report.
type Namesrv struct {
	Brokers      int `json:"brokers"` // masters and slaves
	Topics       int `json:"topics"`
	SystemTopics int `json:"system_topics,omitempty"` // the part of Topics that lists leave out
	Connections  int `json:"connections"`
}

// Replica returns the status of the process's replicated store, or nil.
func (r *Report) Replica() *replica.Status {
	if r.Sidecar != nil && r.Sidecar.Replication != nil {
		return r.Sidecar.Replication
	}
	return r.BrokerReplication
}

// Forwarding returns the report of the sidecar or of the broker's routes, or nil.
func (r *Report) Forwarding() *routestatus.Report {
	switch {
	case r.Sidecar != nil:
		return &r.Sidecar.Report
	case r.Broker != nil:
		return r.Broker.Forwarding
	}
	return nil
}

// Report reads all roles. The caller must not change the lists of the result.
func (m *Monitor) Report() *Report { return m.report(&m.Sources, brokerstats.Lag) }

func (m *Monitor) report(from *Sources, detail brokerstats.Detail) *Report {
	r := &Report{Sections: Sections{Version: version.Get().Version, Roles: from.roles()}, notReady: map[string]error{}}
	if from.Sidecar != nil {
		r.Sidecar = from.Sidecar().Snapshot()
		r.add(RoleSidecar, r.Sidecar.Health)
	} else {
		r.Health = m.Health.Roles(health.Process).Problems()
	}
	if from.Broker != nil {
		store, reading := from.Broker.read(detail)
		routes := from.Broker.forwarding()
		store.Health = withRoutes(store.Health, routes)
		verdict, _, _ := store.Health.Summarize()
		r.Broker = &Broker{Name: from.Broker.name, Status: storestatus.Verdict(verdict), Totals: reading.Totals, Spool: store.Spool, Forwarding: routes}
		if detail == brokerstats.Lag { // metrics have series of their own
			r.Broker.Edges = from.Broker.edges()
		}
		if from.Broker.memory != nil {
			r.Broker.Memory = from.Broker.memory()
		}
		r.BrokerReplication, r.brokerReading = store.Replication, reading
		r.add(RoleBroker, store.Health)
	}
	if from.Controller != nil {
		r.Controller = new(from.Controller())
		r.add(RoleController, ControllerProblems(r.Controller))
	}
	if from.Namesrv != nil {
		r.Namesrv = new(from.Namesrv())
	}
	if from.Gateway != nil {
		r.Gateway = new(from.Gateway())
	}
	verdict, reason, lines := r.Health.Summarize()
	r.Status, r.Reason, r.Problems = storestatus.Verdict(verdict), reason, lines
	r.Time, r.Uptime = time.Now().UTC(), time.Since(m.started)
	return r
}

// add adds the problems of a role to those of the process.
func (r *Report) add(role string, problems health.List) {
	r.notReady[role] = problems.Ready()
	if role != r.Roles[0] {
		problems = problems.Of(role)
	}
	r.Health = append(r.Health, problems...)
}

// withSidecar returns the sidecar's report with the problems of the whole process. Its uptime stays, because
// that is the period of its counts.
func (r *Report) withSidecar() *status.Report {
	top := *r.Sidecar
	top.Status, top.Reason, top.Problems, top.Health = r.Status, r.Reason, r.Problems, r.Health
	return &top
}

// Line returns the status and the worst problems in one line, for systemd.
func (m *Monitor) Line() string {
	const maxProblems, maxRunes = 3, 900 // systemd ignores a notification of more than 4 KiB
	r := m.report(&m.Sources, 0)
	line := fmt.Sprintf("%s (%s)", r.Status, strings.Join(r.Roles, ", "))
	if r.Sidecar != nil {
		top := r.withSidecar()
		top.Reason = ""
		line = top.Line()
	}
	if s := r.Replica(); s != nil {
		line = fmt.Sprintf("%s, %s; %s", s.Role, s.State, line)
	}
	var sentences []string
	for _, p := range r.Health[:min(len(r.Problems), maxProblems)] {
		sentences = append(sentences, p.Explain().Sentence)
	}
	line += health.Because(strings.Join(sentences, "; "))
	return fmt.Sprintf("%.*s", maxRunes, line)
}

// writeJSON writes the report without holding all of its text in memory.
func (r *Report) writeJSON(w io.Writer) error {
	if r.Sidecar == nil {
		return json.NewEncoder(w).Encode(struct {
			Overall
			Sections
		}{r.Overall, r.Sections})
	}
	sections, err := json.Marshal(r.Sections)
	if err != nil {
		return err
	}
	return r.withSidecar().WriteJSON(w, sections)
}

// MarshalJSONTo writes the fields that writeJSON does, with the options of the encoder.
func (r *Report) MarshalJSONTo(e *jsontext.Encoder) error {
	if r.Sidecar == nil {
		return jsonv2.MarshalEncode(e, struct {
			Overall
			Sections
		}{r.Overall, r.Sections})
	}
	return jsonv2.MarshalEncode(e, struct {
		*status.Report
		Sections
		Lanes []routestatus.Lane `json:"lanes"` // last, and never null
	}{r.withSidecar(), r.Sections, append([]routestatus.Lane{}, r.Sidecar.Lanes...)})
}

// UnmarshalJSON implements json.Unmarshaler. It also reads the report of a sidecar's HTTP input, which lists no roles.
func (r *Report) UnmarshalJSON(text []byte) error {
	var all struct {
		status.Report
		Sections
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return err
	}
	*r = Report{Overall: Overall{all.Status, all.Reason, all.Problems, all.Health, all.Time, all.Uptime}, Sections: all.Sections}
	if len(r.Roles) == 0 || r.Roles[0] == RoleSidecar {
		r.Sidecar = &all.Report
	}
	return nil
}
