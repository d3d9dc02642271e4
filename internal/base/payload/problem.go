package payload

import "fmt"

// Problem is the reason why an item can't be sent as it is. Code becomes the quarantine reason.
type Problem struct{ Code, Detail string }

// Problemf returns a Problem with a formatted Detail.
func Problemf(code, format string, args ...any) *Problem {
	return &Problem{code, fmt.Sprintf(format, args...)}
}
