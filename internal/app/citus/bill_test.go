package citus_test

func exactBill(s *scene) {}
