package identity

import "testing"

func TestPairsLineageMayBeginAgain(t *testing.T) {
	backup := Lineage{}.Next()
	known, restored, begunAgain := backup.Next(), backup.Next(), Lineage{}.Next().Next()
	if begunAgain.Continues(known) {
		t.Error("a lone store without its history counts as continued")
	}
	restored.Replicated, begunAgain.Replicated = true, true
	if restored.Continues(known) || !begunAgain.Continues(known) {
		t.Errorf("continued after a restore: %t; after a master without lineages: %t", restored.Continues(known), begunAgain.Continues(known))
	}
}
