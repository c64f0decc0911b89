package file

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestFileAppearsWithItsClosingMessage(t *testing.T) {
	r, picture := newRig(t), content(1, 7500)
	one, other := pieces("site-1", "u", "cam.jpg", picture), pieces("site-2", "u", "cam.jpg", content(2, 7500))
	for i := range len(one) - 1 {
		r.deliver(one[i], other[i])
	}
	r.wantFiles(map[string]string{})
	r.deliver(one[len(one)-1])
	r.deliver(pieces("site-1", "v", "empty", "")...)
	r.deliver(plain("site-1", "7F00", "hello"), plain("", "7F01", "from the core"))
	r.wantFiles(map[string]string{"site-1/cam.jpg": picture, "site-1/empty": "", "site-1/7F00": "hello", "core/7F01": "from the core"})
}

func TestRepeatedPiecesMakeNoSecondFileAndNoLetter(t *testing.T) {
	r, picture := newRig(t), content(1, 5000)
	ms := pieces("site-1", "u", "cam.jpg", picture)
	r.deliver(slices.Concat(ms[:3], ms[:2], ms[1:], ms[4:])...)
	r.wantFiles(map[string]string{"site-1/cam.jpg": picture})

	fixture.Must(t, os.Remove(filepath.Join(r.dir, "site-1/cam.jpg"))) // a reader has taken it
	r.deliver(slices.Concat(ms[2:], ms[:1], ms[3:], []message.Message{aborted("site-1", "u", "cam.jpg", 5000)})...)
	r.wantFiles(map[string]string{})

	r.deliver(ms...) // an operator replays all of it
	r.wantFiles(map[string]string{"site-1/cam.jpg": picture})
	if len(r.letters) > 0 || r.staged() > 0 {
		t.Errorf("dead letters %q, %d staged files", r.letters, r.staged())
	}
}

func TestBrokenUploadIsReportedOnceAndRemoved(t *testing.T) {
	picture := content(1, 9000)
	ms := pieces("site-1", "u", "cam.jpg", picture)
	changed := slices.Clone(ms)
	changed[2].Body = []byte(content(2, testPiece))
	for reason, sent := range map[string][]message.Message{
		"from 0 to 1000 are missing":    ms[1:],
		"from 2000 to 4000 are missing": slices.Concat(ms[:2], ms[4:]),
		"from 8000 to 9000 are missing": slices.Concat(ms[:8], ms[9:]),
		"does not match":                changed,
		"the client has left":           append(ms[:4:4], aborted("site-1", "u", "cam.jpg", 4000), aborted("site-1", "u", "cam.jpg", 4000)),
		"name is not valid":             pieces("site-1", "u", "../cam.jpg", picture),
	} {
		t.Run(reason, func(t *testing.T) {
			r := newRig(t)
			r.deliver(sent...)
			r.wantFiles(map[string]string{})
			if len(r.letters) != 1 || !strings.Contains(r.letters[0], reason) || !strings.Contains(r.letters[0], "cam.jpg") || r.staged() > 0 {
				t.Errorf("dead letters %q, %d staged files", r.letters, r.staged())
			}
			r.deliver(ms...)
			r.wantFiles(map[string]string{"site-1/cam.jpg": picture})
		})
	}
}

func TestSkippedPieceFreesADiskThatItsUploadHasFilled(t *testing.T) {
	r := newSimulatedRig(t)
	ms := pieces("site-1", "u", "huge", content(1, 9000))
	r.deliver(ms[:3]...)
	r.mount(func(op memfs.Op) error {
		if op.Kind == memfs.Link && strings.Contains(op.Name, closedDir+"/") && r.staged() > 0 {
			return syscall.ENOSPC
		}
		return nil
	})
	r.add(ms[4:]...)
	_ = r.forward() // the first attempt finds no space for the marker
	fixture.Must(t, r.forward())
	if len(r.letters) != 1 || r.staged() > 0 {
		t.Errorf("dead letters %q, %d staged files", r.letters, r.staged())
	}

	replay := forward.Batch{Source: forward.Source{Topic: "orders", Track: 2}, Messages: ms[3:4]}
	_, err := forwardtest.Send(t.Context(), r.d, replay)
	if forward.Rejection(err) == nil {
		t.Errorf("the replay of the skipped piece ends with %v, want a rejection", err)
	}
}

func TestTornRepeatIsNotPublished(t *testing.T) {
	r := newRig(t)
	ms := pieces("site-1", "u", "cam.jpg", "picture")
	r.deliver(ms...)
	staged := newUpload("site-1", "", filepiece.Piece{Upload: "u", Name: "cam.jpg"}).staged
	fixture.WriteFile(t, r.state(stagedDir, staged), "pic\x00\x00\x00\x00")
	fixture.Must(t, os.Remove(filepath.Join(r.dir, "site-1/cam.jpg")))
	r.restart()
	r.deliver(ms...)
	r.wantFiles(map[string]string{"site-1/cam.jpg": "picture"})
}

func TestRestoredDirectoryBreaksNoUpload(t *testing.T) {
	r := newSimulatedRig(t)
	ms := pieces("site-1", "u", "cam.jpg", content(1, 9000))
	r.deliver(ms[:2]...)
	backup := r.disk.Clone()
	r.deliver(ms[2:5]...)
	r.disk = backup
	r.mount(nil)
	r.add(ms[5:]...)
	err := r.forward()
	if note := r.d.Ledger().Notes()[0]; err == nil || len(r.letters) > 0 || note.LostFrom != 2 || note.LostTo != 5 {
		t.Errorf("got %v, dead letters %q and the note %+v; want the loss of [2, 5)", err, r.letters, note)
	}
}

func TestAbandonedUploadIsRemovedAndReported(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const day = 24 * time.Hour
		r, slow := newSimulatedRig(t), content(1, 3000)
		ms := pieces("site-1", "slow", "slow.tar", slow)
		r.deliver(pieces("site-1", "u", "cam.jpg", content(2, 3000))[0], ms[0])
		forwardtest.Run(t, r.d)
		time.Sleep(29 * day)
		if problems := r.d.problems("disk"); len(problems) > 0 || r.staged() != 2 {
			t.Fatalf("after 29 days: %v, %d staged files", problems, r.staged())
		}
		r.deliver(ms[1])
		time.Sleep(2 * day)
		if problems := r.d.problems("disk"); len(problems) != 1 || !strings.HasSuffix(problems[0].Cause, "«site-1/cam.jpg»") || r.staged() != 1 {
			t.Fatalf("after 31 days: %v, %d staged files", problems, r.staged())
		}
		r.deliver(ms[2:]...)
		r.wantFiles(map[string]string{"site-1/slow.tar": slow})
		time.Sleep(7 * day)
		if problems := r.d.problems("disk"); len(problems) > 0 {
			t.Errorf("a week later: %v", problems)
		}
	})
}
