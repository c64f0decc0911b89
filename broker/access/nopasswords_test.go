package access

import (
	"bytes"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestASuperUserCanDeclinePasswords(t *testing.T) {
	o := open(t, t.TempDir(), Settings{Authentication: true, Supers: []Login{root}})
	admin := o.as(root.Name, root.Password)
	for _, code := range []protocol.RequestCode{protocol.AuthGetUser, protocol.AuthListUser} {
		req := protocol.NewRequest(code, &protocol.UserRequest{Username: root.Name}, nil)
		req.AddField(protocol.FieldNoPasswords, "true")
		resp, err := admin.client.Call(t.Context(), o.addr, req)
		fixture.Must(t, err)
		if !bytes.Contains(resp.Body, []byte(root.Name)) || bytes.Contains(resp.Body, []byte(root.Password)) {
			t.Errorf("%s responds with %q, want the user without its password", code, resp.Body)
		}
	}
}
