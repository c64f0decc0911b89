package web

import "github.com/sluicemq/sluice/internal/text/charset"

// A textDecoder is the converter from a charset to UTF-8.
type textDecoder struct{ *charset.Decoder }

// estimate suffices for all UTF-16, and for most text in other charsets.
func (textDecoder) estimate(src []byte) int { return len(src) + len(src)/2 }

func (textDecoder) overhead(int) (spare, allocated int) { return 0, 0 }

func (d textDecoder) convert(dst, src []byte) (int, error) { return d.Into(dst, src) }
