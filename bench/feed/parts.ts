export const feedParts = [
  { name: 'delay', about: 'time from a commit to a resolved timestamp that covers it, at 50 transactions per second' },
  { name: 'restart', about: 'the longest such delay during a rolling restart of three PD members and the stores' },
  { name: 'cpu', about: "the servers' CPU time for txn-2 with a feed, divided by that without" },
  { name: 'memory', about: "a store's added memory with 10,000 subscriptions whose consumer stops reading" },
] as const

export type FeedPart = (typeof feedParts)[number]['name']
