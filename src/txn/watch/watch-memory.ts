export const watchBytesDefault = 144 << 20

/** Divides a store's memory for watches between the regions' change logs, the backlogs and the cache of recent responses. */
export const watchMemory = (bytes = watchBytesDefault): Readonly<Record<'logs' | 'backlogs' | 'recent', number>> => ({
  logs: (4 * bytes) / 9,
  backlogs: (4 * bytes) / 9,
  recent: bytes / 9,
})
