/**
 * The keyspace that a key counts for when a store shares itself. An engine key begins with the same four bytes as its API v2 key.
 * TiDB's unprefixed keys count for keyspace 0.
 */
export const keyspaceShareOf = (key: Uint8Array): number =>
  key.length >= 4 && (key[0] === 0x72 || key[0] === 0x78) ? (key[1]! << 16) | (key[2]! << 8) | key[3]! : 0
