//go:build system

package doors

import (
	"bytes"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func TestUsersOfADoorChangeOnReloadAndTheirPasswordsAreNotShown(t *testing.T) {
	h := newHost(t)
	harness.Launch(t, "sidecar", h.Config).Ready(h.answers)
	open, err := os.ReadFile(h.Config)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		users, password string
		status          int
	}{
		{"users: [{user: app, password: sesame1}], ", "guess", http.StatusForbidden},
		{"users: [{user: app, password: sesame2}], ", "sesame2", http.StatusOK},
		{"", "guess", http.StatusForbidden}, // as in a file that was cut short
		{"users: [], ", "guess", http.StatusOK},
	} {
		if err := os.WriteFile(h.Config, bytes.Replace(open, []byte("http: {"), []byte("http: {"+tt.users), 1), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := h.command(t, "sh", "-c", `"$0" config show -c "$1" && "$0" reload -c "$1" 2>&1`, harness.Binary(), h.Config).Output()
		if (err != nil) != (tt.users == "") || bytes.Contains(out, []byte("sesame")) {
			t.Fatalf("reload with %q: %v\n%s", tt.users, err, out)
		}
		resp, err := http.Post("http://app:"+tt.password+"@"+h.HTTP+"/v1/topics/readings/messages", "", strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != tt.status {
			t.Errorf("%+v: %s", tt, resp.Status)
		}
	}
}
