"""Print the variables that point the AWS CLI, boto3 and Terraform at this cloud.

The output contains your secret key. The first run creates an EC2 credential for your user and project, and later runs
reuse it. See docs/how-to/aws.md.

Example:
    $ eval "$(nova0 aws env)"
    $ aws ec2 describe-images
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    import shlex

    from nova0.cli.cloud import aws
    from nova0.cli.cloud.cloud import Cloud

    variables = aws.environment(Cloud.of(args))

    def print_text() -> None:
        print("unset", *aws.CONFLICTING)
        for name, value in variables.items():
            print(f"export {name}={shlex.quote(value)}")

    return Result(variables, print_text)
