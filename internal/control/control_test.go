package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

type number struct{ N int }

func serve(t *testing.T, path string) {
	t.Helper()
	s, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("POST /half", Handle(func(r *http.Request) (any, error) {
		var in number
		if err := Read(r, &in); err != nil {
			return nil, err
		}
		if in.N%2 != 0 {
			return nil, fmt.Errorf("half: %w", Errorf(http.StatusConflict, "odd"))
		}
		return number{in.N / 2}, nil
	}))
	ended := make(chan error)
	go func() { ended <- s.Run(t.Context(), mux) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(path); err == nil {
			t.Error("the socket is left behind")
		}
	})
}

func TestCallsReachAPrivateSocketAtALongPath(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 200))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "control.sock")
	c := Client{[]string{path + ".none", path}}
	if err := c.Call(t.Context(), "POST", "/half", nil, nil); !errors.Is(err, ErrNobody) {
		t.Errorf("before it is served: %v", err)
	}
	serve(t, path)
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	var out number
	if err := c.Call(t.Context(), "POST", "/half", number{8}, &out); err != nil || out.N != 4 {
		t.Errorf("%v, %v", out, err)
	}
	for _, tt := range []struct {
		path   string
		in     any
		status int
		text   string
	}{
		{"/half", number{7}, 409, "half: odd"},
		{"/half", map[string]int{"M": 2}, 400, "unknown field"},
		{"/third", nil, 404, "does not serve /third"},
	} {
		err := c.Call(t.Context(), "POST", tt.path, tt.in, nil)
		if e, ok := errors.AsType[*Error](err); !ok || e.Status != tt.status || !strings.Contains(e.Text, tt.text) {
			t.Errorf("%v: %#v", tt, err)
		}
	}
}

func TestASocketIsReplacedOnlyWhenNobodyServesIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "control.sock")
	crashed, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	crashed.listener.Close()
	serve(t, path)
	if _, err := Listen(path); err == nil {
		t.Error("taken from who serves it")
	}
	if err := (Client{[]string{path}}).Call(t.Context(), "POST", "/half", nil, nil); err != nil {
		t.Error(err)
	}
}

func TestAFrozenProcessIsNamedAsTheCause(t *testing.T) {
	path := filepath.Join(t.TempDir(), "control.sock")
	frozen, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.listener.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	err = (Client{[]string{path}}).Call(ctx, "POST", "/half", nil, nil)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "does not respond") {
		t.Error(err)
	}
}
