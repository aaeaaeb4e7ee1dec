/** A plan: the steps that a command will take, and how they are shown. */
import type { Problem } from '../meta/problems.js'
import type { Service } from './layout.js'
import type { Health, LiveNode } from './live-cluster.js'
import type { Facts } from './probe.js'
import type { RenderedFile } from './render.js'
import type { DebianPackage } from './scripts.js'
import type { State } from './state.js'
import type { Host } from './topology.js'
import type { StepContext } from './world.js'

export interface Surveyed {
  readonly host: Host
  readonly facts: Facts
}

/** What a plan is made from. */
export interface Survey {
  readonly hosts: readonly Surveyed[]
  /** Undefined if PD does not serve. */
  readonly live:
    | {
        readonly members: Health['members']
        readonly nodes: readonly LiveNode[]
        readonly problems: readonly Problem[]
      }
    | undefined
}

/** A setting that differs between a host's file and the topology. A value is undefined if the file does not set it. */
export interface SettingChange {
  readonly service: Service
  readonly key: string
  readonly from: unknown
  readonly to: unknown
}

/** A step that stops services. */
export interface Stop {
  readonly host: Host
  readonly services: readonly Service[]
  /** Those of them that run, and so must be safe to stop. */
  readonly running: readonly Service[]
}

/** A step that brings its own code. It must be safe to run again after an interruption. */
export interface Task {
  readonly kind: 'task'
  /** The subject of its line in the plan: a host's address, or a word such as `cluster`. */
  readonly host: Pick<Host, 'address'>
  readonly text: string
  /** Further lines for the plan. */
  readonly changes?: readonly string[]
  readonly run: (context: StepContext) => Promise<void>
}

export type Step =
  | Task
  | { readonly kind: 'install'; readonly host: Host; readonly release: DebianPackage }
  | {
      readonly kind: 'stage'
      readonly host: Host
      readonly release: DebianPackage
      /** The services whose present configuration the release must accept. */
      readonly checked: readonly Service[]
    }
  | {
      readonly kind: 'configure'
      readonly host: Host
      readonly files: readonly RenderedFile[]
      readonly newDisks: readonly string[]
      /** The services that need a restart afterwards. */
      readonly outdates: readonly Service[]
      readonly settings: readonly SettingChange[]
      /** The lines that are removed and added. */
      readonly changes: readonly string[]
    }
  | { readonly kind: 'start'; readonly host: Host; readonly service: Service }
  | { readonly kind: 'disable'; readonly host: Host; readonly service: Service }
  | { readonly kind: 'resume'; readonly host: Pick<Host, 'address'> }
  | { readonly kind: 'renew'; readonly host: Host; readonly running: readonly Service[] }
  | (Stop & { readonly kind: 'restart' | 'stop' })
  | (Stop & { readonly kind: 'switch-pd'; readonly release: DebianPackage })
  | (Stop & { readonly kind: 'upgrade'; readonly release: DebianPackage; readonly isInstalled: boolean })

export interface Plan {
  /** Reasons to refuse the plan. */
  readonly problems: readonly string[]
  readonly warnings: readonly string[]
  /** The state to save before the first step. */
  readonly state: State
  /** Stages run one after another, and the steps of a stage together. A `Stop` of running services has a stage to itself. */
  readonly stages: readonly (readonly Step[])[]
  /** Checks that come before every other step, also before those of the extensions. */
  readonly checks?: readonly Step[]
  /** Stages that run after the wait for the cluster's health. */
  readonly after?: Plan['stages']
}

export const serviceNames = { pd: 'PD', node: 'the node' } as const
export const namesOf = (services: readonly Service[]): string =>
  services.map(service => serviceNames[service]).join(' and ')

export function actionText(step: Step): string {
  switch (step.kind) {
    case 'task':
      return step.text
    case 'install':
      return `install karst ${step.release.version}`
    case 'stage':
      return `unpack karst ${step.release.version}${step.checked.length === 0 ? '' : ', and check the configuration with it'}`
    case 'configure':
      return [
        `write ${step.files.map(file => file.path.replace(/.*\//, '')).join(', ')}`,
        ...step.newDisks.map(disk => `create ${disk}`),
      ].join('; ')
    case 'start':
      return `start ${serviceNames[step.service]}`
    case 'disable':
      return `disable ${serviceNames[step.service]}, and keep its data`
    case 'resume':
      return 'return to service after an interrupted command'
    case 'renew':
      return 'replace the certificate'
    case 'restart':
      return `restart ${namesOf(step.services)}`
    case 'stop':
      return `stop ${namesOf(step.services)}`
    case 'switch-pd':
      return `${step.running.length === 0 ? 'start' : 'restart'} PD with karst ${step.release.version}`
    case 'upgrade':
      return [
        `${step.isInstalled ? 'return to' : 'install'} karst ${step.release.version}`,
        ...(step.services.length === 0
          ? []
          : [`${step.running.length === 0 ? 'start' : 'restart'} ${namesOf(step.services)}`]),
      ].join(', and ')
  }
}

export const planLines = ({ checks = [], stages, after = [] }: Plan): string[] =>
  [checks, ...stages, ...after]
    .flat()
    .flatMap(step => [
      `${step.host.address}: ${actionText(step)}`,
      ...('changes' in step ? step.changes : []).map(line => `    ${line}`),
    ])
