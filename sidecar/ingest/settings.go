package ingest

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/text/passwd"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// DoorSettings say who may use a door, and how much.
type DoorSettings struct {
	Limits Limits
	Users  map[string]User // by name; if there are any, nobody else gets in
	Peers  sockets.Circle  // who may come over a unix socket

	RelayTopic string           // in which the HTTP input stores requests that name no topic; "" rejects them
	RelayPaths httpapi.PathList // that messages may name for an HTTP upstream

	OtherHosts *otherhosts.Rule // judges each Client.Remote; may be nil
}

// RelayTopic returns that of the current settings.
func (d *Door) RelayTopic() string { return d.rules.Load().RelayTopic }

// OtherHosts returns that of the current settings.
func (d *Door) OtherHosts() *otherhosts.Rule { return d.rules.Load().OtherHosts }

// Limits are the rates of a door. A client is a user whose password was checked, else a user of
// this host at a unix socket, else an IP address.
type Limits struct {
	Door   Rate // of all clients together
	Client Rate // of each
}

// A Rate is what may pass in a second; 0 is no limit. Bytes are those of bodies.
type Rate struct{ Messages, Bytes int64 }

// A User is one that a door lets in.
type User struct {
	// Password may be a hash that mosquitto_passwd has made, with which no request can be signed. "" means the one in the
	// table of users, under authentication.
	Password string
	Rate     Rate // what is not 0 takes the place of Limits.Client
}

func (s DoorSettings) check() error {
	if s.Limits.Door.negative() || s.Limits.Client.negative() {
		return errors.New("a rate is negative; 0 is no limit")
	}
	for _, name := range slices.Sorted(maps.Keys(s.Users)) {
		u := s.Users[name]
		if name == "" || u.Rate.negative() {
			return fmt.Errorf("user %q: want a name, and no negative rate", name)
		}
		if _, err := passwd.Parse(u.Password); passwd.IsHash(u.Password) && err != nil {
			return fmt.Errorf("user %q: %w", name, err)
		}
	}
	return nil
}

func (r Rate) negative() bool { return r.Messages < 0 || r.Bytes < 0 }

// rules are settings in force, with what has been used of their rates.
type rules struct {
	DoorSettings
	meter  meter
	hashes map[string]*passwd.Hash // by user
}

// apply leaves a door alone whose settings are the same: a reload forgives no debts there.
func (d *Door) apply(s DoorSettings) {
	if old := d.rules.Load(); old == nil || !reflect.DeepEqual(old.DoorSettings, s) {
		hashes := map[string]*passwd.Hash{}
		for name, u := range s.Users {
			if hash, err := passwd.Parse(u.Password); err == nil {
				hashes[name] = hash
			}
		}
		d.rules.Store(&rules{s, meter{began: time.Now(), clients: map[identity]*bucket{}}, hashes})
	}
}
