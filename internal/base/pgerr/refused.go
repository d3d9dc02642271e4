package pgerr

// Refused reports whether the server has refused a statement on a connection that works. So the statement has changed
// nothing. After any other error, it may have committed.
func Refused(err error) bool { return State(err) != "" && !Disconnected(err) && !Connecting(err) }
