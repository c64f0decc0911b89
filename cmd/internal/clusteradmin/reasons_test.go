package clusteradmin

import (
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonShowsThatANameServerCopiesItsMaster(t *testing.T) {
	for _, c := range []struct {
		reason protocol.Reason
		remark string
		want   bool
	}{
		{errcode.ReadOnlyReplica, "reworded", true},
		{"", "The user is existed", false},
		{errcode.LoginRejected, `there is no user "read-only on this replica"`, false},
	} {
		err := &protocol.Error{Code: protocol.NoPermission, Reason: c.reason, Remark: c.remark}
		if got := (server{nameServer: true}).copiesItsMaster(err); got != c.want {
			t.Errorf("%+v: got %v, want %v", *err, got, c.want)
		}
	}
}
