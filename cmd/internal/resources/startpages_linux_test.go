package resources

import (
	"slices"
	"testing"
)

const smapsSample = `00400000-00d00000 r-xp 00000000 fe:00 77 /usr/bin/sluice
Anonymous:             0 kB
00d00000-00e00000 r--p 00900000 fe:00 77 /usr/bin/sluice
Anonymous:             0 kB
Swap:                  0 kB
00e00000-00f00000 r--p 00a00000 fe:00 77 /usr/bin/sluice
Anonymous:             8 kB
00f00000-01000000 r--p 00b00000 fe:00 77 /usr/bin/sluice
Anonymous:             0 kB
Swap:                  4 kB
01000000-01100000 rw-p 00c00000 fe:00 77 /usr/bin/sluice
Anonymous:             0 kB
02000000-02100000 r--s 00000000 fe:00 78 /var/lib/sluice/commitlog/00000000000000000000
03000000-03100000 r--p 00000000 00:00 0
`

func TestOnlyUnmodifiedPagesOfTheBinaryAreUnmapped(t *testing.T) {
	var starts []uintptr
	for _, m := range cleanMappings(smapsSample, 0x400100) {
		starts = append(starts, m.from)
	}
	if !slices.Equal(starts, []uintptr{0x400000, 0xd00000}) {
		t.Errorf("mappings at %x would be unmapped", starts)
	}
	if got := cleanMappings(smapsSample, 0x3000100); len(got) > 0 { // a binary that has unpacked itself
		t.Errorf("with code in anonymous memory: %+v", got)
	}
}

func FuzzCleanMappings(f *testing.F) {
	f.Add(smapsSample)
	f.Fuzz(func(t *testing.T, smaps string) {
		for _, m := range cleanMappings(smaps, 0x400100) {
			if !m.clean || m.file == "" {
				t.Errorf("%+v would be unmapped", m)
			}
		}
	})
}
