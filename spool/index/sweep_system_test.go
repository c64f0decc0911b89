//go:build sweep

package index_test

import "testing"

func TestDamage(t *testing.T) { damageBytes(t, 1) }
