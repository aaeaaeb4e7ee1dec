/** Recorded lines that the current release need not have. Do not add to this list to make a change pass. */

/** One name with two shapes in e87673d and 290b2f5. The later one wins; docs/reference/releases.md lists each of them. */
export const superseded: readonly RegExp[] = [
  /^json ctl status \$\.members: number$/,
  /^http pd \S+ \$(\.stores\[\])?\.status\.(capacity|available|used_size): number$/,
  /^http pd \S+\/cluster \$\.id: string$/,
  /^http pd \S+\/members \$\.header\.cluster_id: string$/,
  /^metric \w+ karst_event_loop_delay_seconds: gauge$/,
  // Calls of a store to PD. PD has refused them from clients since 290b2f5.
  /^type .*\.pd\.(region|store)Heartbeat\(\)\[\]/,
  // The declared type was widened to string for a subclass. The value is the same.
  /^type karst UndeterminedError\.name = /,
]

/** Left out of recordings: they are present only while an operator runs, a request was slow, a peer lags, and so on. */
export const transient: readonly RegExp[] = [
  /^(route|http) pd (GET )?\S+\/(operators\/REGION|stores\/progress|schedulers\/diagnostic\S+)( |$)/,
  /^http pd \S+\/(operators|operators\/records|trend|hotspot\/regions\/\w+|regions\/check\/empty-region|regions\/range-holes) .*(\[\]|\*)/,
  /^http pd \S+ \$\.operator[.:]/,
  /^http pd \/dashboard\/api\/(series|heat)\S+ .*\[\]/,
  /^http pd \/dashboard\/api\/\S+ \$\.(latest\.|figures\.requests\[\]|stores\[\]\.served[.:])/,
  /^http pd \/dashboard\/api\/overview \$\.(?!stores|members|schedulers)\w+\[\]/,
  /^json ctl (slow|hot|lock|operator (show|history)|placement check|store progress|explain .*) \$.*\[\]/,
  /^json ctl status \$\.(problems|notes|warnings)\[\]/,
  /(down_peers|pending_peers)\[\]/,
  /^json ctl region split .*\.(heard|leader|leaderStore)[.:]/,
  /^json sim .* \$\.(faults|logged)\./,
  /^metric \w+ karst_(request_errors|txn_errors|slow_requests|pd_store_progress)/,
  /\.stats\.conditions\b/,
  /^json ctl status \$\.health\.problems\[\]/,
  /^json backup create .* \$\.warnings\[\]/,
  /^json ctl gc \$\.ageMs/,
  /^metric pd karst_pd_condition\b/,
]
