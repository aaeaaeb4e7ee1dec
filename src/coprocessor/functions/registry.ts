import type { Signature } from '../expr/signature.js'
import { families as numeric } from './numeric/index.js'
import { families as text } from './text/index.js'
import { families as time } from './time/index.js'

/** Every function, by the name of its signature. */
export const signatures: ReadonlyMap<string, Signature> = new Map(
  [...numeric, ...text, ...time].flatMap(family => Object.entries(family)),
)
