import { createInterface } from 'node:readline/promises'

/** Asks a question on the terminal. The end of the input gives an empty answer. */
export async function askLine(question: string): Promise<string> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr })
  const closed = new Promise<string>(resolve => terminal.once('close', () => resolve('')))
  const answer = await Promise.race([terminal.question(question).catch(() => ''), closed])
  terminal.close()
  return answer.trim()
}

/** Asks on the terminal whether to continue. */
export const isConfirmed = async (): Promise<boolean> => /^y(es)?$/i.test(await askLine('Continue? [y/N] '))
