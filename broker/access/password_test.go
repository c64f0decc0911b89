package access

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

func TestHashIsNotTakenForAPassword(t *testing.T) {
	o := open(t, t.TempDir(), Settings{Authentication: true, Supers: []Login{{"root", "root-secret"}}})
	root := o.as("root", "root-secret")
	root.createUser("valve", "a-password", "Normal")
	resp := root.setPassword("valve", "$6$c2FsdA==$"+strings.Repeat("A", 86)+"==", false)
	if resp.ResponseCode() != protocol.InvalidParameter || !strings.Contains(resp.Remark, "not its hash") {
		t.Errorf("got %v", resp)
	}
}
