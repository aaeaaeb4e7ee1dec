import type { RaftLog } from './api.js'

/** The same log, with another `append`. */
export const withAppend = (log: RaftLog, append: RaftLog['append']): RaftLog => ({
  append,
  batch: log.batch.bind(log),
  regions: log.regions.bind(log),
  region: log.region.bind(log),
  state: log.state.bind(log),
  term: log.term.bind(log),
  entries: log.entries.bind(log),
  entriesLater: log.entriesLater.bind(log),
  oldestRegions: log.oldestRegions.bind(log),
  entryBytes: log.entryBytes.bind(log),
  rewrite: log.rewrite.bind(log),
  rewriteOnlyOnce: log.rewriteOnlyOnce.bind(log),
  firstCached: log.firstCached.bind(log),
  cache: log.cache.bind(log),
  uncache: log.uncache.bind(log),
  close: log.close.bind(log),
  get space() {
    return log.space
  },
})
