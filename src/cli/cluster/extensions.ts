/** The extensions of `karst cluster`, in the order in which their steps run. */
import type { Extension } from './extension.js'

export const extensions: readonly Extension[] = []
