import type { Family } from '../../expr/signature.js'
import { charsets } from './charsets.js'
import { digests } from './digests.js'
import { jsonCasts } from './json-casts.js'
import { json } from './json.js'
import { like } from './like.js'
import { regexp } from './regexp.js'
import { strings } from './strings.js'
import { vectors } from './vectors.js'

export const families: readonly Family[] = [strings, charsets, like, regexp, digests, json, jsonCasts, vectors]
