package ledger

// AcceptedCopies selects the items with the identities of some entries, if they wait for confirmation.
func AcceptedCopies(of []*Entry) Selection {
	identities := make([][]byte, len(of))
	for i, e := range of {
		identities[i] = e.Identity[:]
	}
	return byIdentity(identities).and(`AND d.state = 'accepted'`)
}
