// Package report reads how far usage is counted, whether it adds up, and what looks wrong. It writes nothing.
package report
