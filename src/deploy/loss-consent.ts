/** `karst cluster start --accept-data-loss`. systemd owns the nodes' command lines, so the consent is a file in each store's folder. */
import { shellWord } from '../common/shell.js'
import { lossConsentFile } from '../runtime/files/loss-consent-file.js'
import { dataDirsOf } from './render.js'
import type { Plan, Step } from './steps.js'
import type { Host } from './topology.js'

/** A store's folder is a data directory of its node, or directly inside one. */
export const lossConsentScript = (dataDirs: readonly string[]): string =>
  dataDirs
    .map(
      dir => `for folder in ${shellWord(dir)} ${shellWord(dir)}/*; do
  [ ! -f "$folder/STORE.json" ] || install -m 600 /dev/null "$folder/${lossConsentFile}"
done`,
    )
    .join('\n')

const consentStep = (host: Host): Step => ({
  kind: 'task',
  host,
  text: 'let the stores start from earlier copies of their folders, and give up the writes that those lack',
  run: async ({ script }) => {
    await script(host, lossConsentScript(dataDirsOf(host)))
  },
})

/** Only the nodes that the plan starts get the consent: a running store would keep it for a later start. */
export const withLossConsent = (plan: Plan): Plan => ({
  ...plan,
  stages: plan.stages.flatMap(stage => {
    const consents = stage.flatMap(step =>
      step.kind === 'start' && step.service === 'node' ? consentStep(step.host) : [],
    )
    return consents.length === 0 ? [stage] : [consents, stage]
  }),
})
