/** `npm run compat -- tidb [CHECK [ARGUMENT…]]`. Each file of checks/ is one check; without a name, the default ones run. */
import { readdirSync } from 'node:fs'

export interface Check {
  readonly about: string
  readonly isDefault?: boolean
  /** Throws if the check fails. */
  readonly run: (args: string[]) => Promise<void>
}

export async function runChecks([chosen, ...args]: string[]): Promise<number> {
  const names = readdirSync(new URL('checks', import.meta.url))
    .flatMap(file => (file.endsWith('.js') ? [file.slice(0, -3)] : []))
    .sort()
  const checks = await Promise.all(
    names.map(async name => ({ name, ...((await import(`./checks/${name}.js`)) as { check: Check }).check })),
  )
  const wanted = checks.filter(({ name, isDefault }) => (chosen === undefined ? isDefault : name === chosen))
  if (wanted.length === 0) {
    console.error(
      `npm run compat -- tidb [CHECK], where CHECK is one of these (* runs by default):\n${checks
        .map(({ name, about, isDefault }) => `  ${isDefault ? '*' : ' '} ${name.padEnd(14)} ${about}`)
        .join('\n')}`,
    )
    return 2
  }
  let failed = 0
  for (const { name, run } of wanted) {
    const startedMs = performance.now()
    const error = await run(args).then(
      () => undefined,
      (thrown: unknown) => thrown ?? 'no reason given',
    )
    console.log(
      `${error === undefined ? 'ok' : 'not ok'} - ${name} (${Math.round((performance.now() - startedMs) / 1_000)} s)`,
    )
    if (error === undefined) continue
    console.log(error)
    failed++
  }
  console.log(`${wanted.length - failed} passed, ${failed} failed`)
  return failed === 0 ? 0 : 1
}
