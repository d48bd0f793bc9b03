/** Finds the links of Markdown documents that lead to no file, folder or heading among them. */
import { posix } from 'node:path'

const LINK = /\]\(([^)\s]+)[^)]*\)|^\[[^\]]+\]: +(\S+)|\b(?:src|href)="([^"]+)"/gm

const withoutCode = (text: string): string => text.replaceAll(/^```[^]*?^```/gm, '')

/** As GitHub and npm make them of headings. */
function anchorsOf (text: string): string[] {
  return [...withoutCode(text).matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading.toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, '').replaceAll(' ', '-')
  )
}

/** Addresses of other sites are not asked. @param files paths from the root, with slashes */
export function brokenLinks (files: readonly string[], read: (path: string) => string): string[] {
  const leadsSomewhere = (from: string, link: string): boolean => {
    if (/^[a-z]+:/.test(link)) return true
    const [target = '', anchor] = link.split('#')
    const path = target === '' ? from : posix.join(posix.dirname(from), target).replace(/\/$/, '')
    if (anchor !== undefined) return files.includes(path) && anchorsOf(read(path)).includes(anchor)
    return files.some(file => file === path || file.startsWith(`${path}/`))
  }
  return files.filter(path => path.endsWith('.md')).flatMap(path =>
    [...withoutCode(read(path)).replaceAll(/`[^`\n]*`/g, '').matchAll(LINK)]
      .map(([, inline, defined, html]) => inline ?? defined ?? html ?? '')
      .filter(link => !leadsSomewhere(path, link)).map(link => `${path}: ${link}`)
  )
}
