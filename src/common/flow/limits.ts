/** The limits that a request is checked against before it reaches Raft. A LimitExceeded error names the limit. */
export const limits = {
  /** The length of a user key, before the API v2 prefix and encoding. */
  keyBytesMax: 8 << 10,
  /** The size of one Raft entry: all operations of one request, encoded. */
  entryBytesMax: 8 << 20,
  /** The number of keys in one batch request. */
  batchKeysMax: 10_240,
  /** The number of rows in one scan response. A client reads more rows page by page. */
  scanRowsMax: 10_240,
  /** The size of the rows in one response. The response says where to resume. */
  responseBytesMax: 4 << 20,
  /** The size of one frame, including its header. */
  frameBytesMax: 16 << 20,
} as const

export type LimitName = keyof typeof limits
