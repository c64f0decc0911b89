package configs_test

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/configs"
)

func TestRoleOfGRPCClients(t *testing.T) {
	const upstream = "sidecar: {upstreams: {core: {kind: rocketmq, namesrv: ['core.example:9876']}}}"
	for text, want := range map[string]string{
		"log: {level: info}":           configs.RoleBroker,
		"roles: [sidecar]":             configs.RoleSidecar,
		upstream:                       configs.RoleSidecar,
		"roles: [broker]\n" + upstream: configs.RoleBroker,
		"roles: [namesrv]":             "",
	} {
		c, err := configs.Loader{}.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.GRPCRole(); got != want {
			t.Errorf("with %q, gRPC clients reach %q, want %q", text, got, want)
		}
	}
}

func TestUnusableGRPCListenerIsRejected(t *testing.T) {
	for text, want := range map[string]string{
		"{roles: [namesrv], grpc: {listen: ':8081'}}": "role broker or sidecar",
		"grpc: {listen: '8081'}":                      "grpc.listen",
		"grpc: {listen: '127.0.0.1:10911'}":           "broker.listen",
		"{roles: [sidecar], grpc: {listen: ':8081'}, sidecar: {inputs: {rocketmq: {listen: ''}}}}": "RocketMQ input",
	} {
		if _, err := (configs.Loader{}).Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error about %s", text, err, want)
		}
	}
}
