//go:build interop

package interop

import (
	"encoding/base64"
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// With only the right to write the topic, neither a lost request nor a lost response repeats a message.
func (k *kafkaCluster) testIdempotence(t *testing.T) {
	k.CreateUser(t, "producer", kafkaPassword)
	k.Allow(t, "producer", "write", "topic", "idempotent")
	e := k.startEdge(t, "idempotent", k.relayed+login("producer")+", transactions: false")
	stop := e.load(t)
	defer stop()
	for _, response := range []bool{false, true, true} {
		e.awaitCommit(t)
		k.relay.catch(t, kafkaProduce, response)().cut()
	}
	stop()
	e.checkExactlyOnce(t, k.Client)
}

// An expired token is replaced in its file, and the new one outlasts the session of its first login.
func (k *kafkaCluster) testToken(t *testing.T) {
	token := func(lifetime time.Duration) string {
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":"edge","exp":%d}`, time.Now().Add(lifetime).Unix())) + "."
	}
	file := writeConfig(t, t.TempDir(), "token", token(-time.Hour))
	e := k.startEdge(t, "data-token", fmt.Sprintf(`%s, token: "${file:%s}", transactions: false`, k.secure, file))
	e.send(t, 50)
	e.awaitProblem(t, "invalid_token")
	fixture.WriteFile(t, file, token(time.Hour))
	e.drained(t)
	time.Sleep(kafkaSession)
	e.send(t, 50)
	e.checkExactlyOnce(t, k.Client)
}
