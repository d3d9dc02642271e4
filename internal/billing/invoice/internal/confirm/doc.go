// Package confirm finds the accepted items that stored invoice lines prove, and has the reconciler confirm them. It makes
// no request. proof.go has the rules for one line, and the comment of package reconcile sums them up.
//
// weir.invoice_lines.prove_at says when a line is due. It moves on only after the items are confirmed, so after a crash
// the line is looked at again.
package confirm
