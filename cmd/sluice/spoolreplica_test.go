package main

import (
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestOfflineChangeNamesItsConsequenceForTheRole(t *testing.T) {
	for role, consequence := range map[string]string{"slave": manualConsequence, "auto": autoConsequence} {
		dir := realStore(t)
		meta := segment.EncodeState([]byte(`{"store":"s","role":"slave","configured":"` + role + `"}`))
		fixture.WriteFile(t, filepath.Join(dir, "replica.json"), string(meta))
		call(t, nil, "spool", "repair", dir, "--apply").want(t, exitOK, consequence)
	}
}
