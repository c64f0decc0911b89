package upstream

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// fill gives each field of a struct a value of its own.
func fill(v reflect.Value, next *int64) {
	switch *next++; {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(*next, 0)))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, next)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), next)
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint(*next))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(*next)
	default:
		v.SetUint(uint64(*next))
	}
}

// A user's Keeper saves the released Note, and must get each of its fields back.
func TestConversionsKeepEveryField(t *testing.T) {
	var all struct {
		Note  Note
		Stats forward.Stats
	}
	fill(reflect.ValueOf(&all).Elem(), new(int64))
	if got := publicNote(all.Note.core()); got != all.Note {
		t.Errorf("got %+v, want %+v", got, all.Note)
	}
	if got := publicStats(all.Stats).core(); !reflect.DeepEqual(got, all.Stats) {
		t.Errorf("got %+v, want %+v", got, all.Stats)
	}
	public, _ := json.Marshal(all.Note)
	if core, _ := json.Marshal(all.Note.core()); string(core) != string(public) {
		t.Errorf("the note is %s, and in the core %s", public, core)
	}
}

func TestNoteIsFrozen(t *testing.T) {
	if n := reflect.TypeFor[Note]().NumField(); n != 21 {
		t.Errorf("Note has %d fields; a new one belongs in forward.Note alone", n)
	}
}

func TestErrorsKeepTheirTypesThroughTheWrappers(t *testing.T) {
	rejected := &RejectedError{Reason: "too large", NotBefore: time.Unix(1, 0)}
	core := coreError(fmt.Errorf("wrapped: %w", rejected))
	if got, ok := errors.AsType[*RejectedError](publicError(core)); forward.Rejection(core) == nil || !ok || *got != *rejected {
		t.Errorf("the rejection became %#v", publicError(core))
	}
	busy := fmt.Errorf("%w: %w", ErrUnavailable, &forward.BusyError{After: time.Minute, Err: ErrNoStream})
	public := publicError(busy)
	if RetryAfter(public) != time.Minute || !errors.Is(public, ErrUnavailable) || !errors.Is(public, ErrNoStream) || public.Error() != busy.Error() {
		t.Errorf("the pause became %#v", public)
	}
	if after := forward.RetryAfter(coreError(&BusyError{After: time.Second, Err: ErrUnavailable})); after != time.Second {
		t.Errorf("a user's pause became %s", after)
	}
}
