const slowDisk = 'If it stays high, the disk is too slow: write less or add a store.'

/** Advice for each metric's HELP line. The first pattern that matches the name is used. */
const advice: readonly (readonly [RegExp, string])[] = [
  [/^tls_certificate/, 'If it is below two weeks, replace the files; the node reloads them.'],
  [/^tls_/, 'If it grows, the security events in the log name the cause.'],
  [/^client_/, 'If it grows, compare with karst_request_errors_total of the stores.'],
  [/^request_errors/, 'NotLeader and EpochNotMatch are normal while regions move; for others run karst ctl status.'],
  [/^(request_|slow_)/, 'If it grows on a store, karst ctl slow shows where the time goes.'],
  [/^memory_budget/, 'If that gauge stays near the limit, lower the load or raise the limit.'],
  [/apply_stalled/, 'If it is not 0, karst ctl status names the regions, the cause and the repair.'],
  [/bad_record/, 'If it grows, overwrite or delete the key that the log names under store.bad-record.'],
  [
    /damaged$|damaged_files|reads_failed|replicas_checked|regions_inconsistent/,
    'If data is corrupt, run karst ctl region check and replace the disk.',
  ],
  [
    /slow(_score)?$|disk_(hung|stalled)|log_sync_|^engine_write/,
    'If one node stands out, check its disk with iostat and dmesg.',
  ],
  [/disk_|low_space|^raft_log_.*bytes|expired_(bytes|rows)/, 'If space runs short, delete data or add a store.'],
  [/compaction_backlog|writes_paused|snapshots_delayed/, slowDisk],
  [/^(pd_)?gc_|^store_pin/, 'If old versions pile up, karst ctl gc shows what is blocking GC.'],
  [
    /^(cdc_(streams_paused|unread|errors)|change_stream_)/,
    'If a change feed lags, karst ctl feed lists its subscriptions.',
  ],
  [/resolved_ts|^txn_(regions|watch)/, 'If watchers or stale reads lag, karst ctl resolved shows the cause.'],
  [/^txn_delayed_/, 'It grows with the transactional write load, and needs no action.'],
  [/^txn_/, 'If it stays high, karst ctl lock lists the keys and transactions.'],
  [/^pd_tso_clock/, 'If it is not 0, check the time synchronisation of the machines.'],
  [
    /^pd_(is_leader|has_lease|members|raft_|region_sync|stores_locked)/,
    'If members disagree or lag, run karst ctl member.',
  ],
  [
    /^pd_(schedul|operator|learners|store_(leaders|region|progress|requests)|regions_to)/,
    'For reasons, run karst ctl explain.',
  ],
  [/^pd_(region|store)/, 'Run karst ctl status to see which need attention.'],
  [/^snapshot/, 'If replicas move slowly, check the network and server.snap-io-max-bytes-per-sec.'],
  [/block_cache|cold_reads|reads_waiting/, 'If many reads wait for the disk, raise storage.block-cache.capacity.'],
  [/^engine_(stalled|memtable|pending|level0)|_pending$|engine_behind/, slowDisk],
  [
    /^(event_loop|engine_loop|process_cpu)/,
    'If latency grows with it, give the node a core of its own or add a store.',
  ],
  [/^process_.*bytes/, 'If it nears the memory of the machine, lower storage.block-cache.capacity.'],
  [
    /^raft_elections|^transport_raft_(link|dropped|queued)/,
    'If it keeps changing, check the network between the nodes.',
  ],
  [
    /^transport_(zone|peer_|segments|receipts|compression|extended)/,
    'If it changes unexpectedly, check the links between zones.',
  ],
  [
    /^transport_(damaged|hello|forged|overrun|slow|unfinished_conn)|messages_refused/,
    'If it grows, the log identifies the sender.',
  ],
  [
    /^transport_(busy|waiting|refused|.*_bytes$)/,
    'If it keeps growing, lower the concurrency of clients or add a store.',
  ],
  [
    /^store_(writes|written|read_bytes|.*_reads|leaders)/,
    'If one store stands out, karst ctl hot lists its hot regions.',
  ],
]

/** Returns undefined for a metric that only gives context and never calls for action. */
export const metricAdvice = (name: string): string | undefined => advice.find(([pattern]) => pattern.test(name))?.[1]
