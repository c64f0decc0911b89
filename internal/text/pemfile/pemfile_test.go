package pemfile_test

import (
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/text/pemfile"
)

func certificate(t testing.TB) string {
	t.Helper()
	file, _ := fixture.Certificate(t)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachBlockIsReadOrReported(t *testing.T) {
	whole := certificate(t)
	lines := strings.SplitAfter(whole, "\n")
	without := func(i int) string { return strings.Join(slices.Delete(slices.Clone(lines), i, i+1), "") }
	for name, tt := range map[string]struct{ middle, want string }{
		"plain":              {whole, "ok ok ok"},
		"no final line feed": {strings.TrimSpace(whole), "ok ok ok"},
		"joined to a mark":   {strings.TrimSpace(whole) + "\ufeff", "ok ok ok"},
		"joined to text":     {strings.TrimSpace(whole) + "Bag Attributes\n", "ok ok ok"},
		"indented":           {"\t" + strings.ReplaceAll(whole, "\n", " \r\n  "), "ok ok ok"},
		"old label":          {strings.ReplaceAll(whole, "CERTIFICATE", "X509 CERTIFICATE"), "ok ok ok"},
		"commented out":      {"# " + strings.ReplaceAll(whole, "\n", "\n# ") + "\n", "ok ok"},
		"banner":             {"--- BEGIN ROOT ---\n-----------\n", "ok ok"},
		"no first line":      {without(0), "ok bad ok"},
		"a line lost":        {without(3), "ok bad ok"},
		"no last line":       {without(len(lines) - 2), "ok bad ok"},
		"no base64":          {strings.Replace(whole, "MII", "M!I", 1), "ok bad ok"},
		"long dashes":        {strings.ReplaceAll(whole, "-----", "——"), "ok bad ok"},
		"one line":           {strings.ReplaceAll(whole, "\n", " "), "ok bad ok"},
	} {
		var got []string
		for _, b := range pemfile.Parse([]byte(whole + tt.middle + whole)) {
			got = append(got, map[bool]string{true: "ok", false: "bad"}[b.Certificate != nil && b.Err == nil])
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %v, want %s", name, got, tt.want)
		}
	}
}

func TestLinesAreThoseOfTheFile(t *testing.T) {
	whole := certificate(t)
	length := strings.Count(whole, "\n")
	var got []int
	for _, b := range pemfile.Parse([]byte("text\n" + strings.TrimSpace(whole) + whole + whole[:100])) {
		got = append(got, b.Line)
	}
	if want := []int{2, length + 1, 2*length + 1}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDamagedTrustSettingsGiveNoCertificate(t *testing.T) {
	block, _ := pem.Decode([]byte(certificate(t)))
	text := pem.EncodeToMemory(&pem.Block{Type: "TRUSTED CERTIFICATE", Bytes: append(block.Bytes, 0x30, 0x04, 0xa0, 0x0a, 0x06, 0x08)})
	if b := pemfile.Parse(text)[0]; b.Err == nil || b.Certificate != nil {
		t.Errorf("got %+v", b)
	}
}

func FuzzParse(f *testing.F) {
	whole := certificate(f)
	f.Add(whole)
	f.Add("-----BEGIN A-----\nk: v\n\nAAAA\n-----END A----------END")
	f.Fuzz(func(t *testing.T, text string) {
		blocks := pemfile.Parse(fmt.Appendf(nil, "%s\n%s", text, whole))
		if len(blocks) == 0 || blocks[len(blocks)-1].Certificate == nil {
			t.Fatal("the text hides the certificate after it")
		}
		for _, b := range blocks {
			if b.IsCertificate() && (b.Certificate == nil) == (b.Err == nil) {
				t.Errorf("got %+v", b)
			}
		}
		pemfile.Pool(blocks, pemfile.Servers)
	})
}
