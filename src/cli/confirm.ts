import { createInterface } from 'node:readline/promises'

/** Asks on the terminal whether to continue. The end of the input means no. */
export async function isConfirmed(): Promise<boolean> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr })
  const closed = new Promise<string>(resolve => terminal.once('close', () => resolve('')))
  const answer = await Promise.race([terminal.question('Continue? [y/N] ').catch(() => ''), closed])
  terminal.close()
  return /^y(es)?$/i.test(answer.trim())
}
