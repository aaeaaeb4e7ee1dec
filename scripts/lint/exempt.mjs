// @ts-check
import { readFileSync } from 'node:fs'

/** The entries of exempt.txt. */
export const exempt = readFileSync(new URL('exempt.txt', import.meta.url), 'utf8').split('\n')
  .filter(line => line !== '' && !line.startsWith('#'))
