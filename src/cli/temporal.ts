import { createRequire } from 'node:module'

/** Temporal, loaded at its first use. The pinned runtime's Node is built without it, so it comes from a polyfill there. */
export const temporal = (): typeof Temporal =>
  (createRequire(import.meta.url)('temporal-polyfill') as { readonly Temporal: typeof Temporal }).Temporal
