/** The default of `rocksdb.max-background-jobs`. */

/** As in TiKV. More compactions than that compete for one disk. */
const jobsMax = 9

/** One flush, and a compaction for each core. RocksDB runs several at once only while it is behind. */
export const backgroundJobsFor = (cores: number): number => Math.min(jobsMax, 1 + Math.max(1, Math.floor(cores)))
