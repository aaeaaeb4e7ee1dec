import type { Family } from '../../expr/signature.js'
import { arithmetic } from './arithmetic.js'
import { bits } from './bits.js'
import { casts } from './casts.js'
import { comparisons } from './compare.js'
import { control } from './control.js'
import { logic } from './logic.js'
import { math } from './math.js'

export const families: readonly Family[] = [comparisons, logic, control, arithmetic, bits, math, casts]
