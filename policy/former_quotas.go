package policy

// Former is a quota that has left its bucket, where its counts may still be.
type Former struct {
	*Rule
	Deleted bool // or else it has gone on in another bucket
}

// past indexes the quotas that have left their buckets, in one write or before it. Its lists have the latest first.
type past struct {
	last    map[string]Former   // by bucket
	deleted map[string]*Rule    // by name
	buckets map[string][]string // of deleted quotas, each once: by meter, and by meter and audience
}

func newPast(changes []Change, earlier []Former) *past {
	p := &past{last: map[string]Former{}, deleted: map[string]*Rule{}, buckets: map[string][]string{}}
	var all []Former
	for _, c := range changes {
		if c.Old.isQuota() && (c.New == nil || !c.New.HasBuckets()) {
			all = append(all, Former{Rule: c.Old, Deleted: true})
		}
	}
	listed := map[string]bool{}
	for _, f := range paced(append(all, earlier...)) {
		bucket := f.BucketName()
		if p.last[bucket].Rule == nil {
			p.last[bucket] = f
		}
		if !f.Deleted {
			continue
		}
		if p.deleted[f.Name] == nil {
			p.deleted[f.Name] = f.Rule
		}
		meter := f.meter()
		for _, key := range []string{meter, meter + f.audience()} {
			if !listed[key+"\x00"+bucket] {
				listed[key+"\x00"+bucket] = true
				p.buckets[key] = append(p.buckets[key], bucket)
			}
		}
	}
	return p
}
