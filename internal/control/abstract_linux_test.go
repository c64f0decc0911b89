package control

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

func TestAbstractSocketServesOnlyItsUsersUnderAnySpellingOfItsPath(t *testing.T) {
	for _, allowed := range []bool{true, false} {
		dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
		socket, err := listenAbstract(filepath.Join(dir, "control.sock"))
		if err := errors.Join(err, os.Symlink(dir, link)); err != nil {
			t.Fatal(err)
		}
		if !allowed {
			socket.listener.(userListener).users[0]++
			socket.listener.(userListener).users[1]++
		}
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error)
		go func() { stopped <- socket.Run(ctx, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})) }()
		path := filepath.Join(link, "control.sock")
		if err := (Client{[]string{path}}).Call(ctx, "GET", "/", nil, nil); (err == nil) != allowed {
			t.Errorf("allowed %v: %v", allowed, err)
		}
		if _, err := Listen(path); err == nil {
			t.Error("the path is served twice")
		}
		stop()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	}
}
