package filepiece

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestPiecesSurviveTheirEncoding(t *testing.T) {
	for _, want := range []Piece{
		{Upload: "u", Name: "cam.jpg"},
		{Upload: "u", Name: "Tür 1.jpg", Offset: 1 << 40, SHA256: strings.Repeat("a", 64)},
		{Upload: "u", Name: "a", Offset: 5, Error: "the client has left"},
	} {
		if got, ok := Parse(want.Append(nil)); !ok || got != want {
			t.Errorf("got %+v, %t; want %+v", got, ok, want)
		}
	}
}

func TestOtherMessagesAreNoPieces(t *testing.T) {
	for _, properties := range []string{
		"", "FILE_NAME=a;FILE_OFFSET=0;", "FILE_UPLOAD=u;FILE_NAME=a;", "FILE_UPLOAD=u;FILE_OFFSET=0;",
		"FILE_UPLOAD=u;FILE_NAME=a;FILE_OFFSET=-1;", "FILE_UPLOAD=u;FILE_NAME=a;FILE_OFFSET=9223372036854775807;",
	} {
		if p, ok := Parse([]byte(strings.NewReplacer("=", "\x01", ";", "\x02").Replace(properties))); ok {
			t.Errorf("%s is the piece %+v", properties, p)
		}
	}
}

func TestNames(t *testing.T) {
	for name, valid := range map[string]bool{
		"cam.jpg": true, "Tür 10:00.tar.gz": true, "-x": true, strings.Repeat("a", MaxName): true,
		"": false, ".": false, "..": false, ".env": false, "a/b": false, `a\b`: false, "a\n": false, "a\x00": false, "\xff": false,
		strings.Repeat("a", MaxName+1): false,
	} {
		if err := CheckName(name); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid: %t", name, err, valid)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add((&Piece{Upload: "u", Name: "cam.jpg", Offset: 16384}).Append(nil))
	f.Fuzz(func(t *testing.T, properties []byte) {
		p, ok := Parse(properties)
		if ok && (p.Offset < 0 || CheckName(p.Name) == nil && filepath.Dir(filepath.Join("/dir", p.Name)) != "/dir") {
			t.Errorf("accepted %+v", p)
		}
	})
}
