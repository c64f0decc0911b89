package template

import (
	"fmt"
	"regexp"
)

var kafkaTopic = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)

// CheckKafkaTopic returns why Kafka does not allow a name.
func CheckKafkaTopic(name string) error {
	if !kafkaTopic.MatchString(name) || name == "." || name == ".." {
		return fmt.Errorf("%.260q is not a Kafka topic: want 1 to 249 letters, digits, dots, - and _", name)
	}
	return nil
}
