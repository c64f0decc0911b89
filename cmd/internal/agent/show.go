package agent

import (
	"bytes"

	"github.com/sluicemq/sluice/configs"
)

// A ShownConfig is the response of fleet.ConfigRoute. Secrets are masked.
type ShownConfig struct {
	Settings []ShownSetting `json:"settings"`
	Text     string         `json:"text"`
	Notes    []string       `json:"notes"`
}

// A ShownSetting is one key in the JSON output of 'config show'.
type ShownSetting struct {
	Key    string `json:"key"`
	Value  string `json:"value"` // in YAML flow style
	Origin string `json:"origin"`
}

// Show returns what 'config show' prints.
func Show(c *configs.Config) ShownConfig {
	var text bytes.Buffer
	_ = c.Show(&text) // it writes to memory
	shown := ShownConfig{Text: text.String(), Notes: c.Notes()}
	for _, s := range c.Settings() {
		shown.Settings = append(shown.Settings, ShownSetting{s.Key, s.Value, s.Origin.String()})
	}
	return shown
}
