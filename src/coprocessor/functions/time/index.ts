import type { Family } from '../../expr/signature.js'

export const families: readonly Family[] = []
