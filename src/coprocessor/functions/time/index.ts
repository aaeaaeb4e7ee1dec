import type { Family } from '../../expr/signature.js'
import { casts } from './casts.js'
import { construct } from './construct.js'
import { dateAdd } from './date-add.js'
import { differences } from './differences.js'
import { format } from './format.js'
import { parts } from './parts.js'
import { unixTime } from './unix-time.js'

export const families: readonly Family[] = [casts, parts, format, construct, dateAdd, differences, unixTime]
