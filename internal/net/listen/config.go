package listen

import (
	"reflect"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/sockets"
)

// A Config is a *configs.Config.
type Config interface {
	Has(role string) bool
	GRPCRole() string
}

// A Listener is a Spec whose key is set. Its Network is that of the value.
type Listener struct {
	Spec
	Address string // host:port or unix:/path
}

// Path returns the file of a unix socket.
func (l Listener) Path() string { return strings.TrimPrefix(l.Address, sockets.UnixPrefix) }

// Enabled returns the listeners that a node binds. replicated is the role whose store it replicates, or "".
func Enabled(c Config, replicated string) []Listener {
	return slices.DeleteFunc(configured(c), func(l Listener) bool { return !runs(c, l.Section, replicated) })
}

// Inputs returns the listeners of the sidecar's inputs, whether or not the node has that role.
func Inputs(c Config) []Listener {
	return slices.DeleteFunc(configured(c), func(l Listener) bool { return !strings.HasPrefix(l.Section, inputs) })
}

// runs reports whether a node has the part that a section configures.
func runs(c Config, section, replicated string) bool {
	role, _, _ := strings.Cut(section, ".")
	switch section {
	case "admin":
		return true
	case "gateway":
		return c.Has("namesrv") || c.Has("broker")
	case "grpc":
		return c.GRPCRole() != ""
	case "http":
		return c.Has("broker")
	case role + ".replication":
		return role == replicated
	}
	return c.Has(role)
}

func configured(c Config) (all []Listener) {
	for _, spec := range Table {
		l := Listener{spec, *Value[string](c, spec.Key())}
		switch {
		case l.Address == "":
			continue
		case l.Network.IsUnix():
			l.Address = sockets.UnixPrefix + l.Address
		case l.OrUnix && strings.HasPrefix(l.Address, sockets.UnixPrefix):
			l.Network = Unix
		}
		all = append(all, l)
	}
	return all
}

// Value returns the field of c that has a key. It panics unless there is one of type T.
func Value[T any](c Config, key string) *T {
	v := reflect.ValueOf(c).Elem()
	for name := range strings.SplitSeq(key, ".") {
		v = field(v, name)
	}
	return v.Addr().Interface().(*T)
}

func field(section reflect.Value, name string) reflect.Value {
	for i := range section.NumField() {
		if section.Type().Field(i).Tag.Get("koanf") == name {
			return section.Field(i)
		}
	}
	panic(section.Type().String() + " has no key " + name)
}
