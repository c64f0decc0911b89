//go:build system

package tail

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// These tests need root, to give files to other users.
const app, other = 1001, 1002

func (h *host) own(user int, names ...string) {
	for _, name := range names {
		h.must(os.Lchown(h.path(name), user, user))
	}
}

func (h *host) linkAs(user int, target, name string) {
	h.link(target, name)
	h.own(user, name)
}

// newSharedHost has the directory plant of the user app, root's secret/key.log, and app's data/own.log.
func newSharedHost(t *testing.T, pattern string) *host {
	h := newHost(t, pattern)
	for _, dir := range []string{"plant", "secret", "data"} {
		h.must(os.Mkdir(h.path(dir), 0o755))
	}
	h.write("secret/key.log", "secret\n")
	h.write("data/own.log", "own\n")
	h.own(app, "plant", "data", "data/own.log")
	return h
}

func (h *host) wantRefusal(link string) {
	h.t.Helper()
	got := fmt.Sprint(h.door.problems())
	if link == "" && got != "[]" || link != "" && !strings.Contains(got, h.path(link)+`"`) {
		h.t.Errorf("got the problems %s, want the link %q named", got, link)
	}
}

func TestLinkIsFollowedOnlyForRootOrTheTargetsOwner(t *testing.T) {
	for name, c := range map[string]struct {
		pattern string
		arrange func(h *host)
		lines   []string
		refused string
	}{
		"of another user": {"plant/*.log", func(h *host) { h.linkAs(app, "../secret/key.log", "plant/a.log") }, nil, "plant/a.log"},
		"of the owner":    {"plant/*.log", func(h *host) { h.linkAs(app, "../data/own.log", "plant/a.log") }, []string{"own"}, ""},
		"of the kubelet": {"containers/*.log", func(h *host) {
			h.link(h.path("data/own.log"), "pods/web/0.log")
			h.link(h.path("pods/web/0.log"), "containers/web.log")
		}, []string{"own"}, ""},
		"first of a chain": {"plant/*.log", func(h *host) {
			h.link("key.log", "secret/current")
			h.linkAs(app, "../secret/current", "plant/a.log")
		}, nil, "plant/a.log"},
		"last of a chain": {"plant/*.log", func(h *host) {
			h.linkAs(app, "../secret/key.log", "data/current")
			h.link("../data/current", "plant/a.log")
		}, nil, "data/current"},
		"to a directory":       {"plant/*/*.log", func(h *host) { h.linkAs(app, "../secret", "plant/sub") }, nil, "plant/sub"},
		"to its own directory": {"plant/*/*.log", func(h *host) { h.linkAs(app, "../data", "plant/sub") }, []string{"own"}, ""},
		"to a parent":          {"plant/sub/secret/*.log", func(h *host) { h.linkAs(app, "..", "plant/sub") }, nil, "plant/sub"},
		"within a target": {"plant/*.log", func(h *host) {
			h.linkAs(app, "../secret", "data/sub")
			h.link("../data/sub/key.log", "plant/a.log")
		}, nil, "data/sub"},
		"that no pattern uses": {"plant/*/logs/*.log", func(h *host) { h.linkAs(app, "../secret", "plant/sub") }, nil, ""},
		"in a cycle":           {"plant/*/*.log", func(h *host) { h.linkAs(app, "sub/sub", "plant/sub") }, nil, ""},
		"hard":                 {"plant/*.log", func(h *host) { h.must(os.Link(h.path("secret/key.log"), h.path("plant/a.log"))) }, nil, "plant/a.log"},
		"hard, of the owner":   {"plant/*.log", func(h *host) { h.must(os.Link(h.path("data/own.log"), h.path("plant/a.log"))) }, []string{"own"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newSharedHost(t, c.pattern)
			c.arrange(h)
			h.expect(c.lines...)
			h.wantRefusal(c.refused)
		})
	}
}

func TestLinkDoesNotLeadToAnotherUsersRotations(t *testing.T) {
	h := newSharedHost(t, "plant/*.log")
	h.linkAs(app, "../data/own.log", "plant/a.log")
	h.expect("own")
	h.write("data/own.log.1", "secret\n")
	h.write("data/own.log", "rotated\n")
	h.move("data/own.log", "data/own.log.2")
	h.write("data/own.log", "new\n")
	h.own(other, "data/own.log.1")
	h.own(app, "data/own.log")
	h.expect("own", "rotated", "new")

	h.write("secret/db.1", "secret\n")
	h.linkAs(app, "../secret/db", "plant/a.log")
	h.expect("own", "rotated", "new")
}

func TestLogContinuesWhenItsLinkIsGivenToRoot(t *testing.T) {
	h := newSharedHost(t, "plant/*.log")
	h.link("../data/own.log", "plant/a.log")
	h.expect("own")
	h.own(other, "plant/a.log")
	h.write("data/own.log", "later\n")
	h.expect("own")
	h.wantRefusal("plant/a.log")
	h.own(rootID, "plant/a.log")
	h.expect("own", "later")
	h.wantRefusal("")
}

func TestLinkThatAppearsAfterTheListingIsNotOpened(t *testing.T) {
	h := newSharedHost(t, "plant/*.log")
	h.link("../secret", "plant/sub")
	h.link("../secret/key.log", "plant/a.log")
	var s unix.Stat_t
	h.must(unix.Stat(h.path("secret/key.log"), &s))
	for _, name := range []string{"plant/sub/key.log", "plant/a.log"} {
		if _, err := openInode(h.path(name), statusOf(&s).inode); !errors.Is(err, errRaced) {
			t.Errorf("%s: got %v, want %v", name, err, errRaced)
		}
	}
}
