package statefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"reflect"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
)

// A jsonFile implements File[T]. Each any is a *T.
type jsonFile struct {
	file   *state.Journaled
	decode func(object []byte) (any, error)
}

func (f *jsonFile) load() (any, error) {
	loaded, err := f.open((*state.File).Read)
	if loaded == nil && err == nil {
		err = fmt.Errorf("load %s: %w", f.file.File().Path(), fs.ErrNotExist)
	}
	return loaded, err
}

func (f *jsonFile) loadOrSetAside(now time.Time) (any, error) {
	f.file.File().Now = func() time.Time { return now }
	return f.open((*state.File).Load)
}

func (f *jsonFile) open(load func(*state.File, func([]byte) error) (bool, error)) (loaded any, err error) {
	found, err := f.file.Open(load, func(data []byte) (err error) {
		loaded, err = f.parse(data)
		return err
	}, func(change []byte) error {
		return protocol.Unmarshal(change, loaded) // which replaces rows, and does not merge them
	})
	if !found {
		return nil, err
	}
	return loaded, err
}

func (f *jsonFile) parse(data []byte) (any, error) {
	text := bytes.TrimSpace(data)
	switch {
	case len(text) == 0:
		return nil, errors.New("it is empty")
	case text[0] != '{':
		return nil, fmt.Errorf("it begins with %q, not with an object", text[0])
	}
	return f.decode(text)
}

func (f *jsonFile) save(change any, whole func() any) error {
	return f.file.Save(func(w io.Writer) error { return encode(change)(w) }, func() state.Text { return encode(whole()) })
}

func (f *jsonFile) settle(whole func() any) error {
	return f.file.Settle(func() state.Text { return encode(whole()) })
}

// encode returns the text of a state, or nil for a nil pointer.
func encode(v any) state.Text {
	if reflect.ValueOf(v).IsNil() {
		return nil
	}
	if s, ok := v.(Streamer); ok {
		return s.StreamJSON
	}
	return state.Encoded(protocol.Marshal(v))
}
