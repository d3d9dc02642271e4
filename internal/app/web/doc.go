// Package web has what every page of the console needs: its route and view, the databases, the user, jobs that outlive
// a request, and the formats of numbers and times. A feature describes its pages with it, and package console serves them.
package web
