package enroll

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func TestTokenIsAcceptedAsPeoplePasteIt(t *testing.T) {
	text := newFakeCore(t).token(Claims{}).Text()
	forms := []string{
		"\ufeff" + text + "\r\n", `"` + text + `"`, "'" + text + "'", "“" + text + "”", "„" + text + "“.", "\x93" + text + "\x94",
		"`" + text + "`", "```sh\nsluice join " + text + "\n```", "\xff\xfe" + text + "\r", "\xff\xfe" + text,
		"{\n  \"token\": \"" + text + "\",\n  \"expires\": \"2030-01-01T00:00:00Z\"\n}\n",
	}
	for _, gap := range []string{"\r\n", "\n> ", " \\\n", "\u200b", "\u00a0", "\u202f", "\u2060", "\u00ad"} {
		forms = append(forms, gap+strings.Join(strings.Split(text, ""), gap)+gap)
	}
	for _, form := range forms {
		for _, saved := range []string{form, inUTF16(binary.LittleEndian, "\ufeff"+form), inUTF16(binary.BigEndian, "\ufeff"+form), inUTF16(binary.LittleEndian, form)} {
			if token, err := ParseToken(saved); err != nil || token.Text() != text || !IsToken(saved) {
				t.Errorf("%.40q: %v", saved, err)
			}
		}
	}
	if _, err := ParseToken(text + "\n" + text); err == nil || !strings.Contains(err.Error(), "more than one") {
		t.Errorf("two tokens: %v", err)
	}
	if IsToken("sluice1-shop.example.com") {
		t.Error("an edge id counts as a token")
	}
}
